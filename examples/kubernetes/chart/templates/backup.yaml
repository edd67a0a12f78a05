{{- if and .Values.enabled .Values.backup.enabled -}}
# It has no Role. It only keeps the Jobs from inheriting the cloud identity of the namespace's default ServiceAccount.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}-backup
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
{{- range $type, $schedule := .Values.backup.schedule }}
{{- if $schedule }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ trunc 40 $.Release.Name }}-backup-{{ $type }}
  labels:
    {{- include "stolon.labels" $ | nindent 4 }}
spec:
  schedule: {{ $schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: {{ int $.Values.backup.deadlineSeconds }}
      backoffLimit: 3
      template:
        metadata:
          {{- include "stolon.jobPodMetadata" (dict "root" $ "component" "backup") | nindent 10 }}
        spec:
          serviceAccountName: {{ $.Release.Name }}-backup
          automountServiceAccountToken: false
          restartPolicy: Never
          {{- include "stolon.podSpec" (dict "root" $ "values" $.Values.sentinel) | nindent 10 }}
          containers:
            - name: backup
              command: [/etc/stolon/scripts/backup.sh, {{ $type }}]
              {{- include "stolon.container" $ | nindent 14 }}
              resources:
                {{- toYaml $.Values.sentinel.resources | nindent 16 }}
              env:
                {{- include "stolon.clientEnv" $ | nindent 16 }}
              volumeMounts:
                - {name: scripts, mountPath: /etc/stolon/scripts, readOnly: true}
                - {name: passwords, mountPath: /etc/stolon/passwords, readOnly: true}
                {{- with include "stolon.caVolumeMount" $ }}{{ . | nindent 16 }}{{ end }}
          volumes:
            {{- include "stolon.scriptsVolume" $ | nindent 12 }}
            {{- include "stolon.passwordsVolume" $ | nindent 12 }}
            {{- with include "stolon.caVolume" $ }}{{ . | nindent 12 }}{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{- if .Values.enabled -}}
{{- range $type, $schedule := .Values.backup.schedule }}
{{- if and $.Values.backup.enabled $schedule }}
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
          labels:
            {{- include "stolon.labels" $ | nindent 12 }}
            app.kubernetes.io/component: backup
        spec:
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
          volumes:
            {{- include "stolon.scriptsVolume" $ | nindent 12 }}
            {{- include "stolon.passwordsVolume" $ | nindent 12 }}
{{- end }}
{{- end }}
{{- end }}

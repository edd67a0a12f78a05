{{- if .Values.enabled -}}
{{- $name := printf "%s-setup" .Release.Name }}
{{- $job := printf "%s-%s" $name (include "stolon.revision" .) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
rules:
  {{- if eq .Values.store.backend "kubernetes" }}
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [stolon-cluster-{{ include "stolon.clusterName" . }}]
    verbs: [get, patch]
  {{- end }}
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ .Release.Name }}-cluster-spec]
    verbs: [get, patch]
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ .Release.Name }}-keeper]
    verbs: [get]
  - apiGroups: [batch]
    resources: [jobs]
    resourceNames: [{{ $job }}]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}}
{{- if and .Values.keeper.replicas .Values.sentinel.replicas .Values.proxy.replicas }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $job }}
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
    app.kubernetes.io/component: setup
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: {{ if .Values.restore.stanza }}{{ int .Values.backup.deadlineSeconds }}{{ else }}3600{{ end }}
  # While the Job exists, "kubectl apply" can't return to its values. If it fails, it raises this time to keep its log.
  ttlSecondsAfterFinished: 10
  backoffLimit: 3
  podFailurePolicy:
    rules:
      - {action: FailJob, onExitCodes: {operator: In, values: [10]}}
  template:
    metadata:
      {{- include "stolon.jobPodMetadata" (dict "root" . "component" "setup") | nindent 6 }}
    spec:
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      {{- include "stolon.podSpec" (dict "root" . "values" .Values.sentinel) | nindent 6 }}
      containers:
        - name: setup
          command: [/etc/stolon/scripts/setup.sh]
          {{- include "stolon.container" . | nindent 10 }}
          resources:
            {{- toYaml .Values.sentinel.resources | nindent 12 }}
          env:
            {{- $env := include "stolon.env" (dict "root" . "component" "sentinel") }}
            {{- include "stolon.withExtraEnv" (dict "env" $env "extra" .Values.sentinel.extraEnv) | nindent 12 }}
            {{- include "stolon.clientEnv" . | nindent 12 }}
            - {name: RELEASE, value: {{ .Release.Name | quote }}}
            - {name: REVISION, value: {{ include "stolon.revision" . | quote }}}
            {{- if .Values.application.enabled }}
            - {name: APP_DATABASE, value: {{ .Values.application.database | quote }}}
            - {name: APP_USER, value: {{ .Values.application.user | quote }}}
            {{- end }}
            {{- if .Values.pgbouncer.enabled }}
            - {name: PGBOUNCER, value: "true"}
            {{- end }}
            {{- if .Values.backup.enabled }}
            - {name: BACKUP, value: "true"}
            {{- end }}
          volumeMounts:
            {{- include "stolon.volumeMounts" (dict "root" . "component" "sentinel") | nindent 12 }}
            - {name: spec, mountPath: /etc/stolon/spec, readOnly: true}
            - {name: passwords, mountPath: /etc/stolon/passwords, readOnly: true}
            {{- with include "stolon.caVolumeMount" . }}{{ . | nindent 12 }}{{ end }}
            {{- if .Values.pgbouncer.enabled }}
            - {name: pgbouncer, mountPath: /etc/stolon/pgbouncer, readOnly: true}
            {{- end }}
            {{- if .Values.application.enabled }}
            - {name: application, mountPath: /etc/stolon/application, readOnly: true}
            {{- end }}
      volumes:
        {{- include "stolon.volumes" (dict "root" . "component" "sentinel") | nindent 8 }}
        {{- include "stolon.passwordsVolume" . | nindent 8 }}
        {{- with include "stolon.caVolume" . }}{{ . | nindent 8 }}{{ end }}
        {{- if .Values.pgbouncer.enabled }}
        {{- include "stolon.pgbouncerVolume" . | nindent 8 }}
        {{- end }}
        - name: spec
          configMap: {name: {{ .Release.Name }}-cluster-spec}
        {{- if .Values.application.enabled }}
        - name: application
          secret:
            secretName: {{ include "stolon.applicationSecret" . | quote }}
            defaultMode: 288 # 0440
            items: [{key: password, path: password}]
        {{- end }}
{{- end }}
{{- end }}

{{/*
A Job generates the passwords, not a template: that works without Helm too, keeps them out of the release's record,
and leaves a Secret that no uninstall deletes.
*/}}
{{- define "stolon.passwordsMetadata" -}}
name: {{ .root.Release.Name }}-passwords{{ with .revision }}-{{ . }}{{ end }}
labels:
  {{- include "stolon.labels" .root | nindent 2 }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade
  helm.sh/hook-weight: {{ .weight | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- $application := .Values.application }}
{{- if and $application.enabled (has $application.user (list .Values.auth.superuser .Values.auth.replicationUser)) }}
{{- fail "application.user is one of the keepers' roles, whose password it would change: name another user" }}
{{- end }}
{{- $generatesApplication := and $application.enabled (not $application.existingSecret) }}
{{- $generatesPgBouncer := and .Values.pgbouncer.enabled (not .Values.pgbouncer.existingSecret) }}
{{- if and .Values.enabled (or $generatesApplication $generatesPgBouncer (not .Values.auth.existingSecret)) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "stolon.passwordsMetadata" (dict "root" . "weight" 0) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "stolon.passwordsMetadata" (dict "root" . "weight" 0) | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "stolon.passwordsMetadata" (dict "root" . "weight" 1) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}-passwords}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name }}-passwords}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "stolon.passwordsMetadata" (dict "root" . "weight" 2 "revision" (include "stolon.revision" .)) | nindent 2 }}
spec:
  activeDeadlineSeconds: 900
  ttlSecondsAfterFinished: 10
  template:
    metadata:
      {{- include "stolon.jobPodMetadata" (dict "root" . "component" "passwords") | nindent 6 }}
    spec:
      serviceAccountName: {{ .Release.Name }}-passwords
      restartPolicy: OnFailure
      {{- include "stolon.podSpec" (dict "root" . "values" .Values.sentinel) | nindent 6 }}
      containers:
        - name: create-passwords
          {{- include "stolon.container" . | nindent 10 }}
          resources:
            {{- toYaml .Values.sentinel.resources | nindent 12 }}
          env:
            - {name: CLUSTER_NAME, value: {{ include "stolon.clusterName" . | quote }}}
            {{- if not .Values.auth.existingSecret }}
            - {name: SECRET_NAME, value: {{ include "stolon.passwordSecret" . | quote }}}
            - {name: SUPERUSER_KEY, value: {{ .Values.auth.superuserPasswordKey | quote }}}
            - {name: REPLICATION_KEY, value: {{ .Values.auth.replicationPasswordKey | quote }}}
            {{- end }}
            {{- if $generatesPgBouncer }}
            - {name: PGBOUNCER_SECRET_NAME, value: {{ include "stolon.pgbouncerSecret" . | quote }}}
            {{- end }}
            {{- if $generatesApplication }}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: APP_SECRET_NAME, value: {{ include "stolon.applicationSecret" . | quote }}}
            - {name: APP_DATABASE, value: {{ $application.database | quote }}}
            - {name: APP_USER, value: {{ $application.user | quote }}}
            - {name: APP_HOST, value: {{ .Release.Name }}-proxy.$(POD_NAMESPACE).svc}
            - {name: APP_PORT, value: {{ .Values.proxy.service.port | quote }}}
            {{- if .Values.tls.secretName }}
            - {name: APP_SSLMODE, value: {{ .Values.tls.keeperSSLMode }}}
            {{- end }}
            {{- end }}
          command:
            - bash
            - -c
            - |
              {{- range concat (.Files.Lines "files/kubernetes.sh") (.Files.Lines "files/create-passwords.sh") }}
              {{- if . }}{{ . | nindent 14 }}{{ end }}
              {{- end }}
{{- end }}

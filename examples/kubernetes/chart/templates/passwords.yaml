{{/*
A Job generates the passwords, not a template: that works without Helm too, keeps them out of the release's record,
and leaves a Secret that no uninstall deletes.
*/}}
{{- define "stolon.passwordsMetadata" -}}
name: {{ .root.Release.Name }}-passwords
labels:
  {{- include "stolon.labels" .root | nindent 2 }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade
  helm.sh/hook-weight: {{ .weight | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- if not .Values.auth.existingSecret -}}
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
  {{- include "stolon.passwordsMetadata" (dict "root" . "weight" 2) | nindent 2 }}
spec:
  # A Job is immutable, so it has to be gone before "kubectl apply" changes the image.
  ttlSecondsAfterFinished: 10
  template:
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
            - {name: SECRET_NAME, value: {{ include "stolon.passwordSecret" . | quote }}}
            - {name: CLUSTER_NAME, value: {{ include "stolon.clusterName" . | quote }}}
            - {name: SUPERUSER_KEY, value: {{ .Values.auth.superuserPasswordKey | quote }}}
            - {name: REPLICATION_KEY, value: {{ .Values.auth.replicationPasswordKey | quote }}}
          command:
            - bash
            - -c
            - |
              {{- range .Files.Lines "files/create-passwords.sh" }}
              {{- if . }}{{ . | nindent 14 }}{{ end }}
              {{- end }}
{{- end }}

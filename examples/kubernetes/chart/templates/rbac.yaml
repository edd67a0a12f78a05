{{- if .Values.enabled -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- if eq .Values.store.backend "kubernetes" }}
{{- $cluster := include "stolon.clusterName" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [stolon-cluster-{{ $cluster }}]
    verbs: [get, watch, patch]
  # Kubernetes can't restrict "create" to a name.
  - apiGroups: [""]
    resources: [configmaps, events]
    verbs: [create]
  # Each daemon annotates its own pod. A Role can't name the pods of a Deployment.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name | quote }}}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name | quote }}}
  - {kind: ServiceAccount, name: {{ .Release.Name }}-setup}
{{- end }}
{{- end }}

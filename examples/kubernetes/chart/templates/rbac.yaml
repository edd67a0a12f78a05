{{/* The ServiceAccounts of the daemons. Those of the Jobs are beside the Jobs. README.md lists all permissions. */}}
{{- if .Values.enabled -}}
{{- range $component := list "keeper" "sentinel" "proxy" }}
{{- $name := printf "%s-%s" $.Release.Name $component }}
{{- $labels := include "stolon.componentLabels" (dict "root" $ "component" $component) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
  {{- if and (eq $component "keeper") $.Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml $.Values.serviceAccount.annotations | nindent 4 }}
  {{- end }}
{{- if eq $.Values.store.backend "kubernetes" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [stolon-cluster-{{ include "stolon.clusterName" $ }}]
    verbs: [get, watch, patch]
  {{- if eq $component "sentinel" }}
  # Kubernetes can't restrict "create" to a name, so the other daemons wait until a sentinel has created the ConfigMap.
  - apiGroups: [""]
    resources: [configmaps, events]
    verbs: [create]
  {{- end }}
  {{- /* A rule with an empty list of names would apply to every pod. */}}
  {{- if and (eq $component "keeper") $.Values.keeper.replicas }}
  # For label-role.sh and pre-stop.sh.
  - apiGroups: [""]
    resources: [pods]
    resourceNames:
      {{- range until (int $.Values.keeper.replicas) }}
      - {{ $name }}-{{ . }}
      {{- end }}
    verbs: [get, patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}}
{{- end }}
{{- end }}
{{- end }}

{{- if .Values.enabled -}}
{{- if .Values.networkPolicy.enabled -}}
{{- $cluster := include "stolon.clusterName" . | quote -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {stolon-cluster: {{ $cluster }}}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {stolon-cluster: {{ $cluster }}}
      ports: [{port: 5432}, {port: 5490}, {port: 6432}, {port: 8080}]
    {{- with .Values.networkPolicy.monitoring }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports: [{port: 8080}]
    {{- end }}
{{- with .Values.networkPolicy.clients }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $.Release.Name }}-clients
  labels:
    {{- include "stolon.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "stolon.selector" (dict "root" $ "component" "proxy") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        {{- toYaml . | nindent 8 }}
      ports: [{port: 5432}, {port: 5433}, {port: 6432}]
{{- end }}
{{- end }}
{{- end }}

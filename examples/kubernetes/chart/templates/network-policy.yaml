{{- if .Values.enabled -}}
{{- $cluster := include "stolon.clusterName" . | quote -}}
{{- $isUnset := kindIs "invalid" .Values.networkPolicy.enabled -}}
{{- if .Values.networkPolicy.enabled -}}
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
{{- if or $isUnset (and .Values.networkPolicy.enabled .Values.networkPolicy.directClients) }}
---
# Without directClients, only the proxies fence an old master, so other pods must not connect to the keepers' instances.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-keeper
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "stolon.selector" (dict "root" . "component" "keeper") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- if $isUnset }}
    - from:
        - podSelector:
            matchLabels: {stolon-cluster: {{ $cluster }}}
      ports: [{port: 5432}, {port: 5490}]
    # All other ports stay open, for the metrics and for sidecars. Some network plugins ignore endPort.
    - ports:
        - {port: 8080}
        - {port: 1, endPort: 5431}
        - {port: 5433, endPort: 5489}
        - {port: 5491, endPort: 65535}
        - {protocol: UDP}
    {{- end }}
    {{- with .Values.networkPolicy.directClients }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports: [{port: 5432}]
    {{- end }}
{{- end }}
{{- end }}

{{- if .Values.enabled -}}
{{- range $name := list "keeper" "sentinel" "proxy" }}
{{- $component := dict "root" $ "component" $name }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  labels:
    {{- include "stolon.componentLabels" $component | nindent 4 }}
spec:
  maxUnavailable: 1
  {{- if ne $name "keeper" }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels:
      {{- include "stolon.selector" $component | nindent 6 }}
{{- end }}
{{- end }}

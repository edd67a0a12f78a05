{{- if .Values.enabled -}}
{{- if .Values.podMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {stolon-cluster: {{ include "stolon.clusterName" . | quote }}}
  podMetricsEndpoints:
    - port: metrics
      interval: {{ .Values.podMonitor.interval }}
      # The labels that the alerts and the dashboard of examples/monitoring select by.
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_label_component], targetLabel: job}
        - {sourceLabels: [__meta_kubernetes_pod_label_stolon_cluster], targetLabel: cluster}
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
{{- end }}

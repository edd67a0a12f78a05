{{- if and .Values.enabled .Values.prometheusRule.enabled -}}
{{- if not .Values.podMonitor.enabled }}
{{- fail "prometheusRule.enabled needs podMonitor.enabled, which collects the metrics and gives them their labels" }}
{{- end }}
{{- $cluster := include "stolon.clusterName" . }}
{{- $namespace := .Release.Namespace }}

{{- /* Each selector is restricted to this cluster, so that the rules of two releases don't fire for each other. */}}
{{- $selector := `\b(up|stolon_\w+|etcd_\w+)\b(?:\{([^}]*)\})?` }}
{{- $restricted := printf `${1}{namespace=%q,cluster=%q,${2}}` $namespace $cluster }}
{{- $rules := (.Files.Get "alerts.yaml" | fromYaml).groups | first | dig "rules" list }}
{{- range $rules }}
{{- $_ := set . "expr" (regexReplaceAll $selector .expr $restricted | replace ",}" "}") }}
{{- $_ := set .labels "namespace" $namespace }}
{{- end -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups:
    - name: stolon
      rules:
        {{- toYaml $rules | nindent 8 }}
        {{- if and .Values.backup.enabled (compact (values .Values.backup.schedule)) }}
        {{- $hours := int .Values.prometheusRule.backupMaxAgeHours }}
        {{- $cronJobs := printf `{namespace=%q,cronjob=~"%s-backup-(full|diff)"}` $namespace (trunc 40 .Release.Name) }}
        # Until a backup has succeeded, the time counts from the creation of the CronJobs. Without the metrics of
        # kube-state-metrics the alert fires too, because failed backups would go unnoticed.
        - alert: StolonBackupOverdue
          expr: |
            time() - (
              max(kube_cronjob_status_last_successful_time{{ $cronJobs }})
                or min(kube_cronjob_created{{ $cronJobs }})
                or vector(0)
            ) > {{ $hours }} * 3600
          for: 15m
          labels: {severity: critical, namespace: {{ quote $namespace }}, cluster: {{ quote $cluster }}}
          annotations:
            summary: >-
              No backup of cluster {{ $cluster }} has succeeded for {{ $hours }} hours, or kube-state-metrics doesn't
              report its CronJobs. The logs of the backup Jobs have the errors.
        {{- end }}
{{- end }}

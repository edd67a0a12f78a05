{{- if .Values.enabled -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-scripts
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
data:
  {{- range $path, $_ := .Files.Glob "files/*" }}
  {{- if ne (base $path) "create-passwords.sh" }}
  {{ base $path }}: |
    {{- range $.Files.Lines $path }}
    {{- if . }}{{ . | nindent 4 }}{{ end }}
    {{- end }}
  {{- end }}
  {{- end }}
{{- end }}

{{- if .Values.enabled -}}
{{- $sentinel := dict "root" . "component" "sentinel" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-sentinel
  labels:
    {{- include "stolon.componentLabels" $sentinel | nindent 4 }}
spec:
  replicas: {{ .Values.sentinel.replicas }}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      {{- include "stolon.selector" $sentinel | nindent 6 }}
  template:
    metadata:
      {{- include "stolon.daemonPodMetadata" $sentinel | nindent 6 }}
    spec:
      {{- include "stolon.daemonPodSpec" $sentinel | nindent 6 }}
      terminationGracePeriodSeconds: {{ add .Values.sentinel.shutdownDelaySeconds 25 }}
      containers:
        - name: sentinel
          command: [/etc/stolon/scripts/sentinel.sh]
          {{- include "stolon.daemonContainer" $sentinel | nindent 10 }}
          env:
            {{- $env := include "stolon.env" $sentinel }}
            {{- include "stolon.withExtraEnv" (dict "env" $env "extra" .Values.sentinel.extraEnv) | nindent 12 }}
          volumeMounts:
            {{- include "stolon.volumeMounts" $sentinel | nindent 12 }}
            - {name: spec, mountPath: /etc/stolon/spec, readOnly: true}
        {{- with .Values.sentinel.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        {{- include "stolon.volumes" $sentinel | nindent 8 }}
        - name: spec
          configMap: {name: {{ .Release.Name }}-cluster-spec}
{{- end }}

{{- $proxy := dict "root" . "component" "proxy" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-proxy
  labels:
    {{- include "stolon.componentLabels" $proxy | nindent 4 }}
spec:
  replicas: {{ .Values.proxy.replicas }}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      {{- include "stolon.selector" $proxy | nindent 6 }}
  template:
    metadata:
      {{- include "stolon.podMetadata" $proxy | nindent 6 }}
    spec:
      {{- include "stolon.daemonPodSpec" $proxy | nindent 6 }}
      terminationGracePeriodSeconds: {{ add .Values.proxy.shutdownDelaySeconds 25 }}
      containers:
        - name: proxy
          command: [stolon-proxy, --listen-address=0.0.0.0, --replica-port=5433]
          {{- include "stolon.daemonContainer" $proxy | nindent 10 }}
          env:
            {{- $env := include "stolon.env" $proxy }}
            {{- include "stolon.withExtraEnv" (dict "env" $env "extra" .Values.proxy.extraEnv) | nindent 12 }}
          {{- with include "stolon.storeVolumeMount" . }}
          volumeMounts:
            {{- . | nindent 12 }}
          {{- end }}
      {{- with include "stolon.storeVolume" . }}
      volumes:
        {{- . | nindent 8 }}
      {{- end }}
---
# Clients connect here. The proxies route them to the master; no label ever does.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-proxy
  labels:
    {{- include "stolon.componentLabels" $proxy | nindent 4 }}
  {{- with .Values.proxy.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.proxy.service.type }}
  selector:
    {{- include "stolon.selector" $proxy | nindent 4 }}
  ports:
    - {name: postgresql, port: {{ .Values.proxy.service.port }}, targetPort: postgresql}
    - {name: replica, port: {{ .Values.proxy.service.replicaPort | default 5433 }}, targetPort: replica}

{{- if .Values.enabled -}}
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
      {{- include "stolon.daemonPodMetadata" $proxy | nindent 6 }}
    spec:
      {{- include "stolon.daemonPodSpec" $proxy | nindent 6 }}
      terminationGracePeriodSeconds: {{ add .Values.proxy.shutdownDelaySeconds 25 }}
      containers:
        - name: proxy
          command: [stolon-proxy, --listen-address=0.0.0.0, --replica-port=5433]
          {{- if .Values.pgbouncer.enabled }}
          # On the socket, the user pgbouncer needs no password. The resume hook also runs at the start of the pod,
          # when PgBouncer may not listen yet.
          args:
            - --pause-hook=touch /tmp/was-paused; PGHOST=/tmp PGUSER=pgbouncer pgbouncer-hook pause
            - --resume-hook=test ! -e /tmp/was-paused || PGHOST=/tmp PGUSER=pgbouncer pgbouncer-hook resume
          {{- end }}
          {{- include "stolon.daemonContainer" $proxy | nindent 10 }}
          env:
            {{- $env := include "stolon.env" $proxy }}
            {{- include "stolon.withExtraEnv" (dict "env" $env "extra" .Values.proxy.extraEnv) | nindent 12 }}
          volumeMounts:
            {{- include "stolon.volumeMounts" $proxy | nindent 12 }}
        {{- if .Values.pgbouncer.enabled }}
        - name: pgbouncer
          command: [/etc/stolon/scripts/pgbouncer.sh]
          {{- include "stolon.container" . | nindent 10 }}
          resources:
            {{- toYaml .Values.pgbouncer.resources | nindent 12 }}
          ports:
            - {name: postgresql, containerPort: 6432}
          readinessProbe:
            exec:
              command: [test, -e, /dev/shm/ready]
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                command: [sleep, {{ add1 .Values.proxy.shutdownDelaySeconds | quote }}]
          env:
            - {name: PASSWORD_FILE, value: /etc/stolon/pgbouncer/password}
            {{- include "stolon.clientTLSEnv" . | nindent 12 }}
            - name: SETTINGS
              value: |
                {{- if .Values.tls.secretName }}
                client_tls_sslmode = require
                client_tls_cert_file = /etc/stolon/tls/tls.crt
                client_tls_key_file = /etc/stolon/tls/tls.key
                {{- end }}
                {{- range $name, $value := .Values.pgbouncer.settings }}
                {{ $name }} = {{ include "stolon.setting" $value }}
                {{- end }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: scripts, mountPath: /etc/stolon/scripts, readOnly: true}
            - {name: pgbouncer, mountPath: /etc/stolon/pgbouncer, readOnly: true}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/stolon/tls, readOnly: true}
            {{- end }}
        {{- end }}
        {{- with .Values.proxy.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        {{- include "stolon.volumes" $proxy | nindent 8 }}
        {{- if .Values.pgbouncer.enabled }}
        {{- include "stolon.pgbouncerVolume" . | nindent 8 }}
        {{- if .Values.tls.secretName }}
        {{- include "stolon.tlsVolume" . | nindent 8 }}
        {{- end }}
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
  {{- with .Values.proxy.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "stolon.selector" $proxy | nindent 4 }}
  ports:
    - {name: postgresql, port: {{ .Values.proxy.service.port }}, targetPort: postgresql}
    - {name: replica, port: {{ .Values.proxy.service.replicaPort | default 5433 }}, targetPort: replica}
    {{- if .Values.pgbouncer.enabled }}
    - {name: direct, port: {{ .Values.proxy.service.directPort }}, targetPort: 5432}
    {{- end }}
{{- end }}

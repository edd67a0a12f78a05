{{- $sentinel := dict "root" . "component" "sentinel" -}}
{{- $spec := deepCopy .Values.initialClusterSpec -}}
{{- $needsStandby := and $spec.synchronousReplication (ne (toString $spec.minSynchronousStandbys) "0") -}}
{{- if and $needsStandby (eq (int .Values.keeper.replicas) 1) }}
{{- fail "keeper.replicas is 1, so no commit would ever be acknowledged: add keepers, or set initialClusterSpec.synchronousReplication to false" }}
{{- end }}
{{- if .Values.tls.secretName }}
{{- $spec = mergeOverwrite (include "stolon.tlsSpec" . | fromJson) $spec }}
{{- end -}}
# The state of the cluster is in another ConfigMap, which the sentinels create and which outlives these objects.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-initial-cluster-spec
  labels:
    {{- include "stolon.componentLabels" $sentinel | nindent 4 }}
data:
  cluster-spec.json: |
    {{- toPrettyJson $spec | nindent 4 }}
---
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
      {{- include "stolon.podMetadata" $sentinel | nindent 6 }}
    spec:
      {{- include "stolon.daemonPodSpec" $sentinel | nindent 6 }}
      terminationGracePeriodSeconds: {{ add .Values.sentinel.shutdownDelaySeconds 25 }}
      containers:
        - name: sentinel
          command: [stolon-sentinel, --initial-cluster-spec=/etc/stolon/spec/cluster-spec.json]
          {{- include "stolon.daemonContainer" $sentinel | nindent 10 }}
          env:
            {{- include "stolon.env" $sentinel | nindent 12 }}
            {{- with .Values.sentinel.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          volumeMounts:
            - {name: spec, mountPath: /etc/stolon/spec, readOnly: true}
            {{- with include "stolon.storeVolumeMount" . }}
            {{- . | nindent 12 }}
            {{- end }}
      volumes:
        - name: spec
          configMap:
            name: {{ .Release.Name }}-initial-cluster-spec
        {{- with include "stolon.storeVolume" . }}
        {{- . | nindent 8 }}
        {{- end }}

{{- $sentinel := dict "root" . "component" "sentinel" -}}
{{- $spec := deepCopy .Values.initialClusterSpec -}}
{{- $keepers := int .Values.keeper.replicas -}}
{{- $standbys := int (dig "minSynchronousStandbys" 1 $spec) -}}
{{- if and $spec.synchronousReplication (gt $keepers 0) (le $keepers $standbys) }}
{{- fail (printf "keeper.replicas is %d, so no commit would ever be acknowledged: use at least %d, or set initialClusterSpec.synchronousReplication to false" $keepers (add1 $standbys)) }}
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
            {{- $env := include "stolon.env" $sentinel }}
            {{- include "stolon.withExtraEnv" (dict "env" $env "extra" .Values.sentinel.extraEnv) | nindent 12 }}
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

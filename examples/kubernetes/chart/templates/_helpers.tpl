{{/*
Templates about one component take (dict "root" $ "component" "keeper").
No object names its namespace, so that the generated manifests can be applied to any.
*/}}

{{- define "stolon.clusterName" -}}
{{ .Values.clusterName | default .Release.Name }}
{{- end }}

{{- define "stolon.passwordSecret" -}}
{{ .Values.auth.existingSecret | default (printf "%s-passwords" .Release.Name) }}
{{- end }}

{{- define "stolon.labels" -}}
app.kubernetes.io/name: stolon
app.kubernetes.io/instance: {{ .Release.Name | quote }}
stolon-cluster: {{ include "stolon.clusterName" . | quote }}
{{- end }}

{{/* The labels by which 0.17 finds the pods of a cluster. */}}
{{- define "stolon.selector" -}}
component: stolon-{{ .component }}
stolon-cluster: {{ include "stolon.clusterName" .root | quote }}
{{- end }}

{{- define "stolon.componentLabels" -}}
{{ include "stolon.labels" .root }}
app.kubernetes.io/component: {{ .component }}
component: stolon-{{ .component }}
{{- end }}

{{- define "stolon.podMetadata" -}}
labels:
  {{- include "stolon.componentLabels" . | nindent 2 }}
{{- with (get .root.Values .component).podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The fields that every pod has. Takes the root and the values of a component, as "values". */}}
{{- define "stolon.podSpec" -}}
enableServiceLinks: false
securityContext:
  {{- toYaml .root.Values.podSecurityContext | nindent 2 }}
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- end }}

{{/*
The pod of a daemon. Zones are a matter of anti-affinity, because the scheduler ignores all spread constraints for
a node that lacks the label of one of them.
*/}}
{{- define "stolon.daemonPodSpec" -}}
{{- $values := get .root.Values .component -}}
serviceAccountName: {{ .root.Release.Name | quote }}
automountServiceAccountToken: {{ eq .root.Values.store.backend "kubernetes" }}
{{ include "stolon.podSpec" (dict "root" .root "values" $values) }}
topologySpreadConstraints:
  {{- with $values.topologySpreadConstraints }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  - topologyKey: kubernetes.io/hostname
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        {{- include "stolon.selector" . | nindent 8 }}
    {{- if ne .component "keeper" }}
    matchLabelKeys: [pod-template-hash]
    {{- end }}
  {{- end }}
affinity:
  {{- with $values.affinity }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: topology.kubernetes.io/zone
          labelSelector:
            matchLabels:
              {{- include "stolon.selector" . | nindent 14 }}
  {{- end }}
{{- end }}

{{/* The fields that every container has. Takes the root. */}}
{{- define "stolon.container" -}}
image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  {{- toYaml .Values.securityContext | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* The container of a daemon. Liveness never depends on the store or on PostgreSQL (doc/reference/metrics.md). */}}
{{- define "stolon.daemonContainer" -}}
{{- $values := get .root.Values .component -}}
{{ include "stolon.container" .root }}
resources:
  {{- toYaml $values.resources | nindent 2 }}
ports:
  {{- if ne .component "sentinel" }}
  - {name: postgresql, containerPort: 5432}
  {{- end }}
  {{- if eq .component "proxy" }}
  - {name: replica, containerPort: 5433}
  {{- end }}
  {{- if eq .component "keeper" }}
  - {name: peer, containerPort: 5490}
  {{- end }}
  - {name: metrics, containerPort: 8080}
startupProbe:
  httpGet: {path: /healthz, port: metrics}
  periodSeconds: 1
  timeoutSeconds: 5
  failureThreshold: 600
livenessProbe:
  httpGet: {path: /healthz, port: metrics}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: metrics}
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 2
{{- with $values.shutdownDelaySeconds }}
lifecycle:
  preStop:
    exec:
      command: [sleep, {{ . | quote }}]
{{- end }}
{{- end }}

{{/* The environment of a daemon. It also configures stolonctl, for "kubectl exec". */}}
{{- define "stolon.env" -}}
{{- $prefix := printf "ST%s" (upper .component) -}}
{{- $store := .root.Values.store -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
- name: POD_IP
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
- {name: {{ $prefix }}_METRICS_LISTEN_ADDRESS, value: ":8080"}
- {name: STOLON_CLUSTER_NAME, value: {{ include "stolon.clusterName" .root | quote }}}
- {name: STOLON_STORE_BACKEND, value: {{ $store.backend }}}
{{- if eq $store.backend "kubernetes" }}
- {name: {{ $prefix }}_KUBE_RESOURCE_KIND, value: configmap}
- {name: STOLONCTL_KUBE_RESOURCE_KIND, value: configmap}
{{- else }}
- {name: STOLON_STORE_ENDPOINTS, value: {{ join "," $store.etcd.endpoints | quote }}}
- {name: STOLON_STORE_PREFIX, value: {{ $store.etcd.prefix | default "stolon/$(POD_NAMESPACE)" | quote }}}
{{- if $store.etcd.caSecretName }}
- {name: STOLON_STORE_CA_FILE, value: /etc/stolon/store/ca.crt}
{{- end }}
{{- if $store.etcd.clientSecretName }}
- {name: STOLON_STORE_CERT_FILE, value: /etc/stolon/store/tls.crt}
- {name: STOLON_STORE_KEY, value: /etc/stolon/store/tls.key}
{{- end }}
{{- with $store.etcd.authSecretName }}
- name: STOLON_STORE_USERNAME
  valueFrom: {secretKeyRef: {name: {{ . | quote }}, key: username}}
- {name: STOLON_STORE_PASSWORD_FILE, value: /etc/stolon/store/password}
{{- end }}
{{- end }}
{{- end }}

{{/*
The variables in "env", which is YAML, together with the list "extra". A variable of both takes its place in "env",
because server-side apply refuses a name that appears twice.
*/}}
{{- define "stolon.withExtraEnv" -}}
{{- if .extra }}
{{- $names := list }}
{{- $variables := dict }}
{{- range concat (fromYamlArray .env) .extra }}
{{- $names = append $names .name }}
{{- $_ := set $variables .name . }}
{{- end }}
{{- $merged := list }}
{{- range uniq $names }}
{{- $merged = append $merged (get $variables .) }}
{{- end }}
{{- toYaml $merged }}
{{- else }}
{{- .env }}
{{- end }}
{{- end }}

{{/* The sources of the volume with the credentials for etcd; empty if there are none. Takes the root. */}}
{{- define "stolon.storeSecrets" -}}
{{- if eq .Values.store.backend "etcdv3" }}
{{- with .Values.store.etcd.caSecretName }}
- secret:
    name: {{ . | quote }}
    items: [{key: ca.crt, path: ca.crt}]
{{- end }}
{{- with .Values.store.etcd.clientSecretName }}
- secret:
    name: {{ . | quote }}
    items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
{{- end }}
{{- with .Values.store.etcd.authSecretName }}
- secret:
    name: {{ . | quote }}
    items: [{key: password, path: password}]
{{- end }}
{{- end }}
{{- end }}

{{- define "stolon.storeVolume" -}}
{{- with include "stolon.storeSecrets" . -}}
- name: store
  projected:
    defaultMode: 288 # 0440
    sources:
      {{- trim . | nindent 6 }}
{{- end }}
{{- end }}

{{- define "stolon.storeVolumeMount" -}}
{{- if include "stolon.storeSecrets" . -}}
- {name: store, mountPath: /etc/stolon/store, readOnly: true}
{{- end }}
{{- end }}

{{/* The part of the cluster specification that makes PostgreSQL use the mounted certificate, JSON. */}}
{{- define "stolon.tlsSpec" -}}
{"pgParameters": {"ssl": "on", "ssl_cert_file": "/etc/stolon/tls/tls.crt", "ssl_key_file": "/etc/stolon/tls/tls.key"}}
{{- end }}

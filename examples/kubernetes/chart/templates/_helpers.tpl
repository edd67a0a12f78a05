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

{{- define "stolon.applicationSecret" -}}
{{ .Values.application.existingSecret | default (printf "%s-app" .Release.Name) }}
{{- end }}

{{- define "stolon.pgbouncerSecret" -}}
{{ .Values.pgbouncer.existingSecret | default (printf "%s-pgbouncer" .Release.Name) }}
{{- end }}

{{- define "stolon.stanza" -}}
{{ .Values.backup.stanza | default (include "stolon.clusterName" .) }}
{{- end }}

{{/* Ends the name of a Job. A Job is immutable, and "kubectl apply" runs one again only under another name. */}}
{{- define "stolon.revision" -}}
{{ list .Chart.Version .Values | toJson | sha256sum | trunc 7 }}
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

{{/* The labels and annotations of a pod. Takes the root, the chart's own "labels", and the "key" of the pod's values. */}}
{{- define "stolon.podMetadata" -}}
{{- $values := get .root.Values .key -}}
labels:
  {{- .labels | nindent 2 }}
  {{- range $name, $value := $values.podLabels }}
  {{- if or (hasKey (fromYaml $.labels) $name) (eq $name "component") }}
  {{- fail (printf "%s.podLabels has %s, which the chart uses: choose another name" $.key $name) }}
  {{- end }}
  {{ quote $name }}: {{ quote $value }}
  {{- end }}
{{- with $values.podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "stolon.daemonPodMetadata" -}}
{{ include "stolon.podMetadata" (dict "root" .root "key" .component "labels" (include "stolon.componentLabels" .)) }}
{{- end }}

{{- define "stolon.jobPodMetadata" -}}
{{- $labels := printf "%s\napp.kubernetes.io/component: %s" (include "stolon.labels" .root) .component -}}
{{ include "stolon.podMetadata" (dict "root" .root "key" "jobs" "labels" $labels) }}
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
serviceAccountName: {{ .root.Release.Name }}-{{ .component }}
automountServiceAccountToken: {{ eq .root.Values.store.backend "kubernetes" }}
{{ include "stolon.podSpec" (dict "root" .root "values" $values) }}
{{- with $values.initContainers }}
initContainers:
  {{- toYaml . | nindent 2 }}
{{- end }}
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
  {{- if and (eq .component "proxy") .root.Values.pgbouncer.enabled }}
  - {name: direct, containerPort: 5432}
  {{- else if ne .component "sentinel" }}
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
  {{- if eq .component "keeper" }}
  failureThreshold: 3
  # A rolling update or a drain waits until the sentinel has seen a restarted standby, which may be the next master.
  # With minReadySeconds instead, an update would delete all pods at once that have only just become ready.
  successThreshold: 4
  {{- else }}
  failureThreshold: 2
  {{- end }}
{{- $canReadPods := and (eq .component "keeper") (eq .root.Values.store.backend "kubernetes") }}
lifecycle:
  preStop:
    exec:
      command: [{{ ternary "/etc/stolon/scripts/pre-stop.sh" "sleep" $canReadPods }}, {{ int $values.shutdownDelaySeconds | quote }}]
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
{{- /* Only stolon 0.17 needs the annotations, and this chart never runs it. */}}
- {name: {{ $prefix }}_KUBE_NO_POD_ANNOTATIONS, value: "true"}
- {name: STOLONCTL_KUBE_NO_POD_ANNOTATIONS, value: "true"}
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

{{/* The volumes that every component has, and its extra ones. */}}
{{- define "stolon.volumes" -}}
- name: tmp
  emptyDir: {}
{{ include "stolon.scriptsVolume" .root }}
{{- with include "stolon.storeSecrets" .root }}
- name: store
  projected:
    defaultMode: 288 # 0440
    sources:
      {{- trim . | nindent 6 }}
{{- end }}
{{- with (get .root.Values .component).extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "stolon.volumeMounts" -}}
- {name: tmp, mountPath: /tmp}
- {name: scripts, mountPath: /etc/stolon/scripts, readOnly: true}
{{- if include "stolon.storeSecrets" .root }}
- {name: store, mountPath: /etc/stolon/store, readOnly: true}
{{- end }}
{{- with (get .root.Values .component).extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The remaining templates take the root. */}}
{{- define "stolon.scriptsVolume" -}}
- name: scripts
  configMap:
    name: {{ .Release.Name }}-scripts
    defaultMode: 365 # 0555
{{- end }}

{{- define "stolon.passwordsVolume" -}}
- name: passwords
  secret:
    secretName: {{ include "stolon.passwordSecret" . | quote }}
    defaultMode: 288 # 0440
    items:
      - {key: {{ .Values.auth.superuserPasswordKey | quote }}, path: superuser}
      - {key: {{ .Values.auth.replicationPasswordKey | quote }}, path: replication}
{{- end }}

{{- define "stolon.tlsVolume" -}}
- name: tls
  secret:
    secretName: {{ .Values.tls.secretName | quote }}
    defaultMode: 288 # 0440
{{- end }}

{{- define "stolon.pgbouncerVolume" -}}
- name: pgbouncer
  secret:
    secretName: {{ include "stolon.pgbouncerSecret" . | quote }}
    defaultMode: 288 # 0440
    items: [{key: password, path: password}]
{{- end }}

{{/* The certificate authority for a Job, without the server's key. Both templates are empty if none is needed. */}}
{{- define "stolon.caVolume" -}}
{{- if eq .Values.tls.keeperSSLMode "verify-ca" -}}
- name: tls
  secret:
    secretName: {{ .Values.tls.secretName | quote }}
    items: [{key: ca.crt, path: ca.crt}]
{{- end }}
{{- end }}

{{- define "stolon.caVolumeMount" -}}
{{- if eq .Values.tls.keeperSSLMode "verify-ca" -}}
- {name: tls, mountPath: /etc/stolon/tls, readOnly: true}
{{- end }}
{{- end }}

{{/* Jobs and PgBouncer verify PostgreSQL as the keepers do. files/sql.sh restricts the authentication methods. */}}
{{- define "stolon.clientTLSEnv" -}}
- {name: PGSSLMODE, value: {{ .Values.tls.keeperSSLMode }}}
{{- if eq .Values.tls.keeperSSLMode "verify-ca" }}
- {name: PGSSLROOTCERT, value: /etc/stolon/tls/ca.crt}
{{- end }}
{{- end }}

{{/* The port of the proxies' Service that leads to the master without PgBouncer. */}}
{{- define "stolon.directPort" -}}
{{ ternary .Values.proxy.service.directPort .Values.proxy.service.port .Values.pgbouncer.enabled }}
{{- end }}

{{/* How a Job reaches the master as the superuser. */}}
{{- define "stolon.clientEnv" -}}
- {name: PGHOST, value: {{ .Release.Name }}-proxy}
- {name: PGPORT, value: {{ include "stolon.directPort" . | quote }}}
- {name: PGUSER, value: {{ .Values.auth.superuser | quote }}}
- {name: PGDATABASE, value: postgres}
- {name: PGCONNECT_TIMEOUT, value: "10"}
{{ include "stolon.clientTLSEnv" . }}
{{- end }}

{{/* The options of pgBackRest, as environment variables. */}}
{{- define "stolon.pgbackrestEnv" -}}
{{- $backup := .Values.backup }}
{{- if eq (empty $backup.existingClaim) (empty $backup.s3.bucket) }}
{{- fail "backups and restores need one repository: set either backup.existingClaim or backup.s3.bucket" }}
{{- end }}
{{- $options := dict "stanza" (include "stolon.stanza" .) "config" "/dev/null" "log-level-file" "off"
  "pg1-path" "/stolon-data/postgres" "pg1-socket-path" "/tmp" "pg1-user" .Values.auth.superuser
  "spool-path" "/tmp/pgbackrest-spool" "repo1-path" "/backup" "repo1-retention-full" $backup.retention
  "start-fast" "y" "archive-copy" "y" "archive-mode-check" "n" "compress-type" "zst" }}
{{- with $backup.s3 }}
{{- if .bucket }}
{{- $_ := mergeOverwrite $options (dict "repo1-type" "s3" "repo1-path" .path "repo1-s3-bucket" .bucket
  "repo1-s3-endpoint" (required "backup.s3.bucket needs backup.s3.endpoint" .endpoint)
  "repo1-s3-region" .region "repo1-s3-uri-style" .uriStyle) }}
{{- end }}
{{- end }}
{{- range $name, $value := mergeOverwrite $options $backup.options }}
- {name: PGBACKREST_{{ $name | upper | replace "-" "_" }}, value: {{ include "stolon.setting" $value | quote }}}
{{- end }}
{{- end }}

{{/* Takes a string or a number. Helm would print 1000000 as 1e+06. */}}
{{- define "stolon.setting" -}}
{{ kindIs "string" . | ternary . (toJson .) }}
{{- end }}

{{- if .Values.enabled -}}
{{- $spec := deepCopy .Values.clusterSpec }}
{{- $keepers := int .Values.keeper.replicas }}
{{- $standbys := int (dig "minSynchronousStandbys" 1 $spec) }}
{{- if and $spec.synchronousReplication (gt $keepers 0) (le $keepers $standbys) }}
{{- fail (printf "keeper.replicas is %d, so no commit would ever be acknowledged: use at least %d, or set clusterSpec.synchronousReplication to false" $keepers (add1 $standbys)) }}
{{- end }}

{{- if and .Values.networkPolicy.directClients $spec.synchronousReplication (not (hasKey $spec "directClients")) }}
{{- $_ := set $spec "directClients" true }}
{{- end }}

{{- /* Replication slots may fill 40 % of the volume that has the WAL. */}}
{{- $size := .Values.keeper.walStorage.size | default .Values.keeper.storage.size }}
{{- $bytes := regexFind "[0-9.]+" $size }}
{{- range until (get (dict "K" 1 "M" 2 "G" 3 "T" 4 "P" 5) (regexFind "[KMGTP]" (upper $size))) }}
{{- $bytes = mulf $bytes (ternary 1024 1000 (hasSuffix "i" $size)) }}
{{- end }}
{{- $parameters := dict "max_slot_wal_keep_size" (printf "%dMB" (divf (mulf $bytes 0.4) 1048576 | ceil | int)) }}
{{- if not (hasKey $spec "maxRetainedWal") }}
{{- $_ := set $spec "maxRetainedWal" (divf (mulf $bytes 0.25) 1048576 | ceil | int) }}
{{- end }}

{{- if .Values.tls.secretName }}
{{- $_ := merge $parameters (dict "ssl" "on" "ssl_cert_file" "/etc/stolon/tls/tls.crt" "ssl_key_file" "/etc/stolon/tls/tls.key") }}
{{- else if .Values.restore.stanza }}
{{- /* The backup's own parameters may name a certificate that this release lacks. */}}
{{- $_ := set $parameters "ssl" "off" }}
{{- end }}
{{- $pgbackrest := "/etc/stolon/scripts/pgbackrest.sh" }}
{{- if .Values.backup.enabled }}
{{- $_ := merge $parameters (dict "archive_mode" "always" "archive_timeout" "5min" "archive_command" (print $pgbackrest " archive %p")) }}
{{- else if .Values.restore.stanza }}
{{- /* Without this decision, "stolonctl status" reports a restored cluster as impaired. */}}
{{- $_ := set $parameters "archive_mode" "off" }}
{{- end }}
{{- $_ := set $spec "pgParameters" (mergeOverwrite $parameters ($spec.pgParameters | default dict)) }}

{{- with .Values.restore.stanza }}
{{- if and $.Values.backup.enabled (eq . (include "stolon.stanza" $)) }}
{{- fail "restore.stanza is also the stanza of this release's backups, whose timelines would conflict: give backup.stanza a new name" }}
{{- end }}
{{- $_ := set $spec "initMode" "pitr" }}
{{- $_ := set $spec "pitrConfig" (dict "dataRestoreCommand" (printf "%s restore %%d %s '%s'" $pgbackrest . $.Values.restore.targetTime)) }}
{{- else }}
{{- if .Values.restore.targetTime }}
{{- fail "restore.targetTime needs restore.stanza, the name of the backups" }}
{{- end }}
{{- end }}
# The state of the cluster is in another ConfigMap, which the sentinels create and which outlives these objects.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-cluster-spec
  labels:
    {{- include "stolon.labels" . | nindent 4 }}
data:
  cluster-spec.json: |
    {{- toPrettyJson $spec | nindent 4 }}
  revision: {{ include "stolon.revision" . | quote }}
  init.sql: {{ toJson .Values.application.initSQL }}
{{- end }}

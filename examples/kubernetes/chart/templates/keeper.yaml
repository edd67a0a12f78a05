{{- define "stolon.keeperEnv" -}}
{{ include "stolon.env" (dict "root" . "component" "keeper") }}
# The locale of a new cluster. Its sort order is the same in every version of the image.
- {name: LANG, value: C.UTF-8}
- {name: STKEEPER_DATA_DIR, value: /stolon-data}
- {name: STKEEPER_SWITCHOVER_ON_STOP, value: "true"}
- {name: STKEEPER_PG_LISTEN_ADDRESS, value: $(POD_IP)}
- {name: STKEEPER_PG_SU_USERNAME, value: {{ .Values.auth.superuser | quote }}}
- {name: STKEEPER_PG_SU_AUTH_METHOD, value: scram-sha-256}
- {name: STKEEPER_PG_SU_PASSWORDFILE, value: /etc/stolon/passwords/superuser}
- {name: STKEEPER_PG_REPL_USERNAME, value: {{ .Values.auth.replicationUser | quote }}}
- {name: STKEEPER_PG_REPL_AUTH_METHOD, value: scram-sha-256}
- {name: STKEEPER_PG_REPL_PASSWORDFILE, value: /etc/stolon/passwords/replication}
- {name: PGHOST, value: /tmp}
- {name: PGUSER, value: {{ .Values.auth.superuser | quote }}}
- {name: PGDATABASE, value: postgres}
- {name: PGPASSFILE, value: /tmp/pgpass}
- {name: PSQL_HISTORY, value: /tmp/psql_history}
{{- if eq .Values.store.backend "kubernetes" }}
- {name: STKEEPER_ROLE_HOOK, value: /etc/stolon/scripts/label-role.sh}
- {name: STKEEPER_HOOK_TIMEOUT, value: 15s}
{{- end }}
{{- if .Values.keeper.walStorage.size }}
- {name: STKEEPER_WAL_DIR, value: /stolon-wal}
{{- end }}
{{- if or .Values.backup.enabled .Values.restore.stanza }}
{{- include "stolon.pgbackrestEnv" . }}
{{- end }}
{{- if .Values.tls.secretName }}
- {name: STKEEPER_PG_SSLMODE, value: {{ .Values.tls.keeperSSLMode }}}
{{- if eq .Values.tls.keeperSSLMode "verify-ca" }}
- {name: STKEEPER_PG_SSLROOTCERT, value: /etc/stolon/tls/ca.crt}
{{- end }}
{{- end }}
{{- end }}

{{- if .Values.enabled }}
{{- $keeper := dict "root" . "component" "keeper" -}}
{{- if gt (len .Release.Name) 45 }}
{{- fail "the name of the release is longer than 45 characters, too long for the labels of a StatefulSet" }}
{{- end }}
{{- $auth := .Values.auth }}
{{- $generatesTwo := and (not $auth.existingSecret) (ne $auth.superuserPasswordKey $auth.replicationPasswordKey) }}
{{- if and $generatesTwo (eq $auth.superuser $auth.replicationUser) }}
{{- fail "auth.replicationUser is the superuser, who can't have two passwords: name another user, or give auth.replicationPasswordKey the value of auth.superuserPasswordKey" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-keeper
  labels:
    {{- include "stolon.componentLabels" $keeper | nindent 4 }}
spec:
  replicas: {{ .Values.keeper.replicas }}
  serviceName: {{ .Release.Name }}-keeper
  # A standby is not ready without its master, so it must not hold up the start of the master's pod.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "stolon.selector" $keeper | nindent 6 }}
  template:
    metadata:
      {{- include "stolon.daemonPodMetadata" $keeper | nindent 6 }}
    spec:
      {{- include "stolon.daemonPodSpec" $keeper | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.keeper.terminationGracePeriodSeconds }}
      containers:
        - name: keeper
          command: [/etc/stolon/scripts/keeper.sh]
          {{- include "stolon.daemonContainer" $keeper | nindent 10 }}
          env:
            {{- $env := include "stolon.keeperEnv" . }}
            {{- include "stolon.withExtraEnv" (dict "env" $env "extra" .Values.keeper.extraEnv) | nindent 12 }}
          {{- with .Values.backup.secretName }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          volumeMounts:
            {{- include "stolon.volumeMounts" $keeper | nindent 12 }}
            - {name: data, mountPath: /stolon-data}
            - {name: shm, mountPath: /dev/shm}
            - {name: passwords, mountPath: /etc/stolon/passwords, readOnly: true}
            {{- if .Values.keeper.walStorage.size }}
            - {name: wal, mountPath: /stolon-wal}
            {{- end }}
            {{- if .Values.backup.existingClaim }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/stolon/tls, readOnly: true}
            {{- end }}
        {{- with .Values.keeper.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        {{- include "stolon.volumes" $keeper | nindent 8 }}
        {{- include "stolon.passwordsVolume" . | nindent 8 }}
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: {{ .Values.keeper.sharedMemory | quote }}}
        {{- with .Values.backup.existingClaim }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- if .Values.tls.secretName }}
        {{- include "stolon.tlsVolume" . | nindent 8 }}
        {{- end }}
  # Kubernetes keeps these claims when the StatefulSet is scaled down or deleted.
  volumeClaimTemplates:
    {{- range $name, $storage := dict "data" .Values.keeper.storage "wal" .Values.keeper.walStorage }}
    {{- if $storage.size }}
    - metadata:
        name: {{ $name }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $storage.size | quote }}
    {{- end }}
    {{- end }}
---
# Gives each keeper a DNS name. Clients that write must use the Service of the proxies.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-keeper
  labels:
    {{- include "stolon.componentLabels" $keeper | nindent 4 }}
spec:
  clusterIP: None
  selector:
    {{- include "stolon.selector" $keeper | nindent 4 }}
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}
{{- end }}

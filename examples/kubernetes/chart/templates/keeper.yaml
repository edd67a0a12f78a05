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
{{- if .Values.tls.secretName }}
- {name: STKEEPER_PG_SSLMODE, value: {{ .Values.tls.keeperSSLMode }}}
{{- if eq .Values.tls.keeperSSLMode "verify-ca" }}
- {name: STKEEPER_PG_SSLROOTCERT, value: /etc/stolon/tls/ca.crt}
{{- end }}
{{- end }}
{{- end }}

{{- $keeper := dict "root" . "component" "keeper" -}}
{{- if gt (len .Release.Name) 45 }}
{{- fail "the name of the release is longer than 45 characters, too long for the labels of a StatefulSet" }}
{{- end }}
{{- $auth := .Values.auth }}
{{- $generatesTwo := and (not $auth.existingSecret) (ne $auth.superuserPasswordKey $auth.replicationPasswordKey) }}
{{- if and $generatesTwo (eq $auth.superuser $auth.replicationUser) }}
{{- fail "auth.replicationUser is the superuser, who can't have two passwords: name another user, or give auth.replicationPasswordKey the value of auth.superuserPasswordKey" }}
{{- end -}}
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
  # A rolling update waits until the sentinel has seen the restarted standby, which may be the next master.
  minReadySeconds: 5
  selector:
    matchLabels:
      {{- include "stolon.selector" $keeper | nindent 6 }}
  template:
    metadata:
      {{- include "stolon.podMetadata" $keeper | nindent 6 }}
    spec:
      {{- include "stolon.daemonPodSpec" $keeper | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.keeper.terminationGracePeriodSeconds }}
      containers:
        - name: keeper
          # The keeper must be process 1 (doc/getting-started/containers.md). Its uid follows the ordinal of the pod.
          command: [bash, -c, 'exec stolon-keeper --uid "keeper${POD_NAME##*-}"']
          {{- include "stolon.daemonContainer" $keeper | nindent 10 }}
          env:
            {{- $env := include "stolon.keeperEnv" . }}
            {{- include "stolon.withExtraEnv" (dict "env" $env "extra" .Values.keeper.extraEnv) | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /stolon-data}
            - {name: tmp, mountPath: /tmp}
            - {name: shm, mountPath: /dev/shm}
            - {name: passwords, mountPath: /etc/stolon/passwords, readOnly: true}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/stolon/tls, readOnly: true}
            {{- end }}
            {{- with include "stolon.storeVolumeMount" . }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- with .Values.keeper.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: {{ .Values.keeper.sharedMemory | quote }}}
        - name: passwords
          secret:
            secretName: {{ include "stolon.passwordSecret" . | quote }}
            defaultMode: 288 # 0440
            items:
              - {key: {{ .Values.auth.superuserPasswordKey | quote }}, path: superuser}
              - {key: {{ .Values.auth.replicationPasswordKey | quote }}, path: replication}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret:
            secretName: {{ . | quote }}
            defaultMode: 288 # 0440
        {{- end }}
        {{- with include "stolon.storeVolume" . }}
        {{- . | nindent 8 }}
        {{- end }}
        {{- with .Values.keeper.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  # Kubernetes keeps these claims when the StatefulSet is scaled down or deleted.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.keeper.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.keeper.storage.size | quote }}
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

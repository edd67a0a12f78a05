# Generated from examples/monitoring/alerts.yaml. Don't edit: see ../README.md.
groups:
  - name: stolon
    rules:
      - alert: StolonNoMaster
        expr: |
          count by (cluster) (up{job="stolon-keeper"})
            unless count by (cluster) (stolon_keeper_local_role{role="master"} == 1 and stolon_keeper_target_role{role="master"} == 1
              unless on (cluster, instance) stolon_keeper_instance_up == 0)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: 'Cluster {{ $labels.cluster }} has no master: "stolonctl status" says what it waits for.'
      # It ends by itself after an hour. A switchover doesn't fire it.
      - alert: StolonFailover
        expr: (max by (cluster) (stolon_sentinel_last_failover_seconds) > 0) > time() - 3600
        labels: {severity: warning}
        annotations:
          summary: 'Cluster {{ $labels.cluster }} has replaced a failed master: "stolonctl history --explain 1" says why.'
      - alert: StolonWritesWait
        expr: stolon_keeper_wal_stage_stalled{stage="commit"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: 'Clients of {{ $labels.instance }} can''t commit ({{ $labels.cause }}): "stolonctl status" says why.'
      - alert: StolonLoginsFail
        expr: stolon_keeper_login_fails == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "New logins to PostgreSQL on {{ $labels.instance }} fail ({{ $labels.reason }})."
      # The cause is left out, so that a change of it doesn't restart the wait.
      - alert: StolonReplicationStalls
        expr: max without (cause) (stolon_keeper_wal_stage_stalled{stage=~"flush|receive|replay"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The {{ $labels.stage }} of WAL has stalled on {{ $labels.instance }}: "stolonctl status" says why.'
      # For example a rejected role, or renewed certificates that can't be used. doc/reference/events.md lists the codes.
      - alert: StolonKeeperProblem
        expr: stolon_keeper_problem{code!~"refused-setting|repeated-crashes"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The keeper {{ $labels.instance }} reports {{ $labels.code }}: "stolonctl status" has the remedy.'
      # The number is that of minSynchronousStandbys. A cluster without synchronous
      # replication has no such metric.
      - alert: StolonFewSynchronousStandbys
        expr: stolon_keeper_synchronous_standbys < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The master {{ $labels.instance }} has {{ $value }} synchronous standbys."
      - alert: StolonNoSentinelLeads
        expr: |
          count by (cluster) (up{job="stolon-sentinel"})
            unless sum by (cluster) (stolon_sentinel_is_leader) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No sentinel is leading cluster {{ $labels.cluster }}, so a master that fails now is not replaced."
      - alert: StolonDaemonDown
        expr: up{job=~"stolon-(keeper|sentinel|proxy)"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} on {{ $labels.instance }} does not answer."
      - alert: StolonLogStalled
        expr: stolon_log_stalled == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.job }} on {{ $labels.instance }} is not read. A keeper's PostgreSQL will hang."
      - alert: StolonProxyWithoutStore
        expr: stolon_proxy_last_check_success_age_seconds > 15
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The proxy {{ $labels.instance }} can't check the store, so it forwards clients only while every keeper answers."
      # For example when etcd is full. Every keeper then keeps its role.
      - alert: StolonClientsCutOff
        expr: >-
          min by (cluster) (stolon_proxy_last_check_success_age_seconds) > 15
          unless max by (cluster) (stolon_proxy_forwarding) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No proxy of cluster {{ $labels.cluster }} forwards clients. Check whether the store answers and accepts writes."
      - alert: StolonStoreMemberDown
        expr: min by (cluster) (stolon_store_members{state="unreachable"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} members of the store of {{ $labels.cluster }} do not answer: "stolonctl status" names them.'
      - alert: StolonCertificateExpires
        expr: stolon_certificate_renewal_due_seconds < time()
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate in {{ $labels.source }} on {{ $labels.instance }} has expired, or soon will."
      # Above its quota etcd rejects writes until space is freed.
      - alert: StolonStoreNearlyFull
        expr: etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "etcd on {{ $labels.instance }} has used {{ $value | humanizePercentage }} of its space. When it is full, no master can be replaced."
      # Raise the 5m above the duration of a base backup of your database.
      - alert: StolonInstanceNotAsAsked
        expr: time() - stolon_keeper_last_sync_success_seconds > 60 # also right after its start
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "PostgreSQL on {{ $labels.instance }} is not in the state that the cluster data requires. The keeper's /readyz says why."
      - alert: StolonStandbyLags
        expr: stolon_keeper_standby_lag_bytes > 256 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.standby }} is {{ $value | humanize1024 }}B behind the master."
      - alert: StolonArchiverFails
        expr: max without (cause) (stolon_keeper_wal_stage_stalled{stage="archive"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "WAL on {{ $labels.instance }} is not archived, and fills the disk. PostgreSQL's log has the errors of archive_command."
      - alert: StolonArchiveBacklog
        expr: stolon_keeper_wal_files_backlog > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} WAL files of a former master that are not archived. A restore may end before them."
      - alert: StolonDiskDegraded
        expr: stolon_keeper_disk_degraded == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} at {{ $labels.path }}: {{ $labels.state }}."
      - alert: StolonWraparoundNears
        expr: max by (cluster, kind) (stolon_keeper_unfrozen_ids) >= 1e9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Cluster {{ $labels.cluster }} has used half of its {{ $labels.kind }} IDs: "stolonctl doctor" says what holds back VACUUM.'
      - alert: StolonRepeatedCrashes
        expr: stolon_keeper_problem{code="repeated-crashes"} == 1
        labels: {severity: critical}
        annotations:
          summary: "PostgreSQL on {{ $labels.instance }} crashes repeatedly. Its log, or the kernel's, has the cause."
      - alert: StolonPendingRestart
        expr: stolon_keeper_needs_restart == 1
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "A changed parameter waits for a restart of PostgreSQL on {{ $labels.instance }}."
      - alert: StolonReloadFails
        expr: stolon_keeper_needs_reload == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'PostgreSQL on {{ $labels.instance }} refuses a parameter: "stolonctl status" names it.'

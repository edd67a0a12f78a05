# When the alerts fire, and when not: promtool test rules alerts_test.yaml
rule_files: [alerts.yaml, backup_alerts.yaml]
evaluation_interval: 10s
tests:
  - name: a healthy cluster
    interval: 10s
    input_series:
      - {series: 'up{job="stolon-keeper",cluster="main",instance="k1"}', values: 1x200}
      - {series: 'up{job="stolon-keeper",cluster="main",instance="k2"}', values: 1x200}
      - {series: 'up{job="stolon-sentinel",cluster="main",instance="s1"}', values: 1x200}
      - {series: 'up{job="stolon-proxy",cluster="main",instance="p1"}', values: 1x200}
      - {series: 'stolon_keeper_local_role{role="master",cluster="main",instance="k1"}', values: 1x200}
      - {series: 'stolon_keeper_target_role{role="master",cluster="main",instance="k1"}', values: 1x200}
      - {series: 'stolon_keeper_instance_up{cluster="main",instance="k1"}', values: 1x200}
      - {series: 'stolon_keeper_local_role{role="master",cluster="main",instance="k2"}', values: 0x200}
      - {series: 'stolon_keeper_synchronous_standbys{cluster="main",instance="k1"}', values: 1x200}
      # A standby that stalls for a minute.
      - {series: 'stolon_keeper_wal_stage_stalled{cluster="main",instance="k1",stage="flush",standby="k2"}', values: '_x12 1x6 stale'}
      - {series: 'stolon_keeper_standby_lag_bytes{cluster="main",instance="k1",standby="k2"}', values: 1000x200}
      - {series: 'stolon_keeper_last_sync_success_seconds{cluster="main",instance="k1"}', values: 0+10x200}
      # A new keeper whose base backup takes four minutes.
      - {series: 'stolon_keeper_last_sync_success_seconds{cluster="main",instance="k2"}', values: '-100000x23 240+10x170'}
      - {series: 'stolon_keeper_needs_restart{cluster="main",instance="k1"}', values: 0x200}
      - {series: 'stolon_keeper_needs_reload{cluster="main",instance="k1"}', values: 0x200}
      - {series: 'stolon_sentinel_is_leader{cluster="main",instance="s1"}', values: 1x200}
      - {series: 'stolon_sentinel_last_failover_seconds{cluster="main",instance="s1"}', values: 0x200}
      - {series: 'stolon_keeper_unfrozen_ids{cluster="main",instance="k1",kind="transaction"}', values: 200000000x200}
      - {series: 'stolon_log_stalled{cluster="main",instance="k1"}', values: 0x200}
      - {series: 'stolon_proxy_last_check_success_age_seconds{cluster="main",instance="p1"}', values: 3x200}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{cluster="main",instance="e1"}', values: 4000000x200}
      - {series: 'etcd_server_quota_backend_bytes{cluster="main",instance="e1"}', values: 2147483648x200}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 3m, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: []}

  - name: all of it is wrong
    interval: 10s
    input_series:
      - {series: 'up{job="stolon-keeper",cluster="main",instance="k1"}', values: 0x200}
      # A keeper that should be master and isn't, one that is master and shouldn't be, and one whose
      # PostgreSQL doesn't start.
      - {series: 'stolon_keeper_local_role{role="master",cluster="main",instance="k2"}', values: 0x200}
      - {series: 'stolon_keeper_target_role{role="master",cluster="main",instance="k2"}', values: 1x200}
      - {series: 'stolon_keeper_local_role{role="master",cluster="main",instance="k3"}', values: 1x200}
      - {series: 'stolon_keeper_target_role{role="master",cluster="main",instance="k3"}', values: 0x200}
      - {series: 'stolon_keeper_local_role{role="master",cluster="main",instance="k4"}', values: 1x200}
      - {series: 'stolon_keeper_target_role{role="master",cluster="main",instance="k4"}', values: 1x200}
      - {series: 'stolon_keeper_instance_up{cluster="main",instance="k4"}', values: 0x200}
      - {series: 'up{job="stolon-sentinel",cluster="main",instance="s1"}', values: 1x200}
      - {series: 'stolon_sentinel_is_leader{cluster="main",instance="s1"}', values: 0x200}
      - {series: 'stolon_keeper_synchronous_standbys{cluster="main",instance="k2"}', values: 0x200}
      - {series: 'stolon_keeper_wal_stage_stalled{cluster="main",instance="k2",stage="commit",cause="standby"}', values: 1x200}
      - {series: 'stolon_keeper_wal_stage_stalled{cluster="main",instance="k2",stage="archive",cause="failure"}', values: 1x200}
      - {series: 'stolon_keeper_wal_stage_stalled{cluster="main",instance="k3",stage="replay",cause="paused"}', values: 1x200}
      - {series: 'stolon_store_members{cluster="main",instance="s1",state="unreachable"}', values: 1x200}
      - {series: 'stolon_certificate_renewal_due_seconds{cluster="main",instance="k2",source="ssl_cert_file"}', values: 0x200}
      - {series: 'stolon_keeper_login_fails{cluster="main",instance="k2",reason="full"}', values: 1x200}
      - {series: 'stolon_keeper_problem{cluster="main",instance="k2",code="bad-certificates"}', values: 1x200}
      - {series: 'stolon_keeper_problem{cluster="main",instance="k2",code="repeated-crashes"}', values: 0x10 1x190}
      - {series: 'stolon_keeper_standby_lag_bytes{cluster="main",instance="k2",standby="k3"}', values: 300000000x200}
      - {series: 'stolon_keeper_last_sync_success_seconds{cluster="main",instance="k2"}', values: 0x200}
      - {series: 'stolon_keeper_needs_restart{cluster="main",instance="k2"}', values: 1x200}
      - {series: 'stolon_keeper_needs_reload{cluster="main",instance="k2"}', values: 1x200}
      - {series: 'stolon_keeper_unfrozen_ids{cluster="main",instance="k2",kind="multixact"}', values: 1100000000x200}
      - {series: 'stolon_log_stalled{cluster="main",instance="k2"}', values: 1x200}
      - {series: 'stolon_keeper_disk_degraded{cluster="main",instance="k2",path="/wal",state="full"}', values: 1x200}
      - {series: 'stolon_proxy_last_check_success_age_seconds{cluster="main",instance="p1"}', values: 20x200}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{cluster="main",instance="e1"}', values: 1900000000x200}
      - {series: 'etcd_server_quota_backend_bytes{cluster="main",instance="e1"}', values: 2147483648x200}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="StolonNoMaster"}', value: 1}
          - {labels: '{alertname="StolonWritesWait"}', value: 1}
          - {labels: '{alertname="StolonStoreMemberDown"}', value: 1}
          - {labels: '{alertname="StolonCertificateExpires"}', value: 1}
          - {labels: '{alertname="StolonLoginsFail"}', value: 1}
          - {labels: '{alertname="StolonReplicationStalls"}', value: 1}
          - {labels: '{alertname="StolonKeeperProblem"}', value: 1}
          - {labels: '{alertname="StolonFewSynchronousStandbys"}', value: 1}
          - {labels: '{alertname="StolonNoSentinelLeads"}', value: 1}
          - {labels: '{alertname="StolonDaemonDown"}', value: 1}
          - {labels: '{alertname="StolonProxyWithoutStore"}', value: 1}
          - {labels: '{alertname="StolonClientsCutOff"}', value: 1}
          - {labels: '{alertname="StolonStoreNearlyFull"}', value: 1}
          - {labels: '{alertname="StolonInstanceNotAsAsked"}', value: 1}
          - {labels: '{alertname="StolonStandbyLags"}', value: 1}
          - {labels: '{alertname="StolonArchiverFails"}', value: 1}
          - {labels: '{alertname="StolonDiskDegraded"}', value: 1}
          - {labels: '{alertname="StolonWraparoundNears"}', value: 1}
          - {labels: '{alertname="StolonLogStalled"}', value: 1}
          - {labels: '{alertname="StolonRepeatedCrashes"}', value: 1}
          - {labels: '{alertname="StolonPendingRestart"}', value: 1}
          - {labels: '{alertname="StolonReloadFails"}', value: 1}
      # A transient fault fires none of these.
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 20s, exp_samples: []}
    alert_rule_test:
      - eval_time: 20m
        alertname: StolonStandbyLags
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, instance: k2, standby: k3}
            exp_annotations: {summary: "The standby k3 is 286.1MiB behind the master."}

  - name: a completed failover
    interval: 1m
    input_series:
      # The leader has died with the master. Its successor completes the failover before it is first scraped.
      - {series: 'stolon_sentinel_last_failover_seconds{cluster="main",instance="s1"}', values: 0x9 stale}
      - {series: 'stolon_sentinel_last_failover_seconds{cluster="main",instance="s2"}', values: _x11 630x80}
      - {series: 'stolon_sentinel_last_failover_seconds{cluster="main",instance="s3"}', values: 0x90}
      - {series: 'stolon_sentinel_last_failover_seconds{cluster="other",instance="s4"}', values: 0x90}
    alert_rule_test:
      - {eval_time: 9m, alertname: StolonFailover, exp_alerts: []}
      - eval_time: 11m
        alertname: StolonFailover
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main}
            exp_annotations:
              summary: 'Cluster main has replaced a failed master: "stolonctl history --explain 1" says why.'
      - {eval_time: 71m, alertname: StolonFailover, exp_alerts: []}

  - name: the WAL archive after a change of master
    interval: 10s
    input_series:
      # A backlog that is archived within ten minutes, and one that stays.
      - {series: 'stolon_keeper_wal_files_backlog{cluster="slow",instance="k2"}', values: 3x60 0x140}
      - {series: 'stolon_keeper_wal_files_backlog{cluster="failing",instance="k2"}', values: 3x200}
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing",alertname=~"StolonArchive.*"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing",alertname=~"StolonArchive.*"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="StolonArchiveBacklog",cluster="failing"}', value: 1}

  - name: the age of the last backup
    interval: 1m
    input_series:
      - {series: 'up{job="stolon-backup",cluster="recent",instance="k1"}', values: 1x30}
      - {series: 'up{job="stolon-backup",cluster="old",instance="k1"}', values: 1x30}
      - {series: 'up{job="stolon-backup",cluster="unknown",instance="k1"}', values: 1x30}
      # One machine that can't read the repository doesn't matter.
      - {series: 'pgbackrest_last_backup_timestamp_seconds{job="stolon-backup",cluster="recent",instance="k1"}', values: -90000x30}
      - {series: 'pgbackrest_last_backup_timestamp_seconds{job="stolon-backup",cluster="recent",instance="k2"}', values: -900000x30}
      - {series: 'pgbackrest_last_backup_timestamp_seconds{job="stolon-backup",cluster="old",instance="k1"}', values: -130000x30}
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="StolonBackupMissing",cluster="old"}', value: 1}
          - {labels: '{alertname="StolonBackupMissing",cluster="unknown"}', value: 1}

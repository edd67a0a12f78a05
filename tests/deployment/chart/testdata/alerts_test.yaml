# rules.yaml is the PrometheusRule of the release "db" in the namespace "shop". Times count from 0.
rule_files: [rules.yaml]
evaluation_interval: 5m
tests:
  - name: backups succeed, and then fail
    interval: 5m
    input_series:
      - {series: 'kube_cronjob_created{namespace="shop",cronjob="db-backup-full"}', values: 0x900}
      - {series: 'kube_cronjob_created{namespace="shop",cronjob="db-backup-diff"}', values: 0x900}
      # A full backup after one hour, and a differential one after 25 hours.
      - {series: 'kube_cronjob_status_last_successful_time{namespace="shop",cronjob="db-backup-full"}', values: _x12 3600x888}
      - {series: 'kube_cronjob_status_last_successful_time{namespace="shop",cronjob="db-backup-diff"}', values: _x300 90000x600}
      # The backups of other clusters don't count.
      - {series: 'kube_cronjob_status_last_successful_time{namespace="other",cronjob="db-backup-full"}', values: 0+300x900}
      - {series: 'kube_cronjob_status_last_successful_time{namespace="shop",cronjob="my-db-backup-full"}', values: 0+300x900}
    alert_rule_test:
      - {eval_time: 38h, alertname: StolonBackupOverdue, exp_alerts: []}
      - {eval_time: 61h, alertname: StolonBackupOverdue, exp_alerts: []}
      - eval_time: 62h
        alertname: StolonBackupOverdue
        exp_alerts: &overdue
          - exp_labels: {severity: critical, namespace: shop, cluster: db}
            exp_annotations:
              summary: >-
                No backup of cluster db has succeeded for 36 hours, or kube-state-metrics doesn't report its CronJobs.
                The logs of the backup Jobs have the errors.

  - name: no backup has ever succeeded
    interval: 5m
    input_series:
      - {series: 'kube_cronjob_created{namespace="shop",cronjob="db-backup-full"}', values: _x120 36000x500} # after 10 hours
    alert_rule_test:
      - {eval_time: 46h, alertname: StolonBackupOverdue, exp_alerts: []}
      - {eval_time: 47h, alertname: StolonBackupOverdue, exp_alerts: *overdue}

  - name: kube-state-metrics is missing
    alert_rule_test:
      - {eval_time: 37h, alertname: StolonBackupOverdue, exp_alerts: *overdue}

  - name: the rules of the example apply to this cluster only
    interval: 5m
    input_series:
      - {series: 'up{job="stolon-keeper",namespace="shop",cluster="db",instance="k1"}', values: 1x9}
      - {series: 'stolon_keeper_needs_restart{namespace="shop",cluster="db",instance="k1"}', values: 1x9}
      # A cluster of the same name has a master, which must not hide that this one has none.
      - {series: 'stolon_keeper_local_role{role="master",namespace="other",cluster="db",instance="k2"}', values: 1x9}
      - {series: 'stolon_keeper_target_role{role="master",namespace="other",cluster="db",instance="k2"}', values: 1x9}
      - {series: 'up{job="stolon-proxy",namespace="other",cluster="db",instance="p1"}', values: 0x9}
      - {series: 'stolon_sentinel_last_failover_seconds{namespace="shop",cluster="db",instance="s1"}', values: 60x9}
      - {series: 'stolon_keeper_needs_reload{namespace="shop",cluster="other",instance="k3"}', values: 1x9}
    promql_expr_test:
      - expr: count by (alertname, namespace, cluster) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="StolonNoMaster",namespace="shop",cluster="db"}', value: 1}
          - {labels: '{alertname="StolonFailover",namespace="shop",cluster="db"}', value: 1}
          - {labels: '{alertname="StolonPendingRestart",namespace="shop",cluster="db"}', value: 1}

# The alert for the backups that the playbook sets up (doc/operations/pitr.md). stolon-backup writes the metric, and
# the node exporter of each database machine serves it.
groups:
  - name: stolon-backup
    rules:
      # A backup is due each day. The alert also fires if no machine has the metric.
      - alert: StolonBackupMissing
        expr: |
          count by (cluster) (up{job="stolon-backup"})
            unless max by (cluster) (pgbackrest_last_backup_timestamp_seconds{job="stolon-backup"}) > time() - 36 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Cluster {{ $labels.cluster }} has no backup of the last 36 hours. See "journalctl -u stolon-backup" on the database machines.'

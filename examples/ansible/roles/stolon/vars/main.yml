---
# Values that derive from the inventory. The settings are in ../defaults/main.yml.

# Without pipelining, Ansible writes each task's arguments to a file on the machine.
ansible_pipelining: true

# These hold for one run. Only -e overrides a role's vars, so they can't be left in an inventory.
stolon_requests: [stolon_remove, stolon_update_etcd]
stolon_remove: ""
stolon_update_etcd: false

stolon_database_hosts: "{{ groups.stolon_databases | default([]) }}"
stolon_etcd_hosts: "{{ groups.stolon_etcd | default([]) }}"
stolon_proxy_hosts: "{{ (stolon_database_hosts + groups.stolon_proxies | default([])) | unique }}"
stolon_hosts: "{{ (stolon_proxy_hosts + stolon_etcd_hosts) | unique }}"
stolon_is_database: "{{ 'stolon_databases' in group_names }}"
stolon_is_etcd: "{{ 'stolon_etcd' in group_names }}"
stolon_has_etcdctl: "{{ not stolon_store_endpoints and (stolon_is_database or stolon_is_etcd) }}"
stolon_secrets: "{{ stolon_secrets_dir | expanduser | realpath }}"
stolon_password_file: "{{ stolon_secrets }}/{{ stolon_database }}.password"

stolon_services: >-
  {{ ['stolon-sentinel', 'stolon-proxy', 'stolon-keeper'] if stolon_is_database
     else ['stolon-proxy'] if 'stolon_proxies' in group_names else [] }}
stolon_packages: "{{ ['stolonctl'] + stolon_services }}"
stolon_package_pattern: "{{ stolon_bin_dir | expanduser }}/packages/%s_*_{{ stolon_machine.architecture }}.deb"
stolon_package_checksums: "{{ lookup('file', (stolon_bin_dir | expanduser) + '/packages/SHA256SUMS', errors='ignore') | default('', true) }}"
stolon_apt_options: -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold
stolon_apt_command: >-
  apt-get install --yes --allow-downgrades --no-remove --no-install-recommends {{ stolon_apt_options }}
  {{ stolon_packages | map('regex_replace', '^(.+)$', '/var/cache/stolon/\1.deb') | join(' ') }}
# needrestart would restart the keeper, and so PostgreSQL.
stolon_apt_environment: {DEBIAN_FRONTEND: noninteractive, NEEDRESTART_SUSPEND: "1"}

stolon_debian_versions: {debian 12: "15", debian 13: "17"}
stolon_debian_packages: >-
  {{ (['postgresql-' ~ stolon_version, 'cron', 'jq'] + stolon_extra_packages if stolon_is_database else [])
     + (['pgbackrest', 'ca-certificates'] if stolon_is_database and stolon_has_backups else [])
     + (['pgbouncer'] if stolon_has_pgbouncer else [])
     + (['postgresql-client'] if stolon_has_pgbouncer and not stolon_is_database else [])
     + (['keepalived'] if stolon_has_keepalived else [])
     + (['prometheus-node-exporter'] if stolon_has_node_exporter else []) }}
stolon_missing_packages: "{{ stolon_debian_packages | difference(stolon_machine.packages.split()) }}"

# inspect.yml sets stolon_machines to the output of ../files/inspect for each machine that answers, and stolon_used_hosts
# to those that have data or a keeper.
stolon_machine: "{{ stolon_machines[inventory_hostname] }}"
stolon_cluster_exists: "{{ stolon_used_hosts | length > 0 }}"
stolon_is_new: "{{ (stolon_services or ['etcd']) | last not in stolon_machine.services }}"
# For example, an application's machine that becomes a database machine.
stolon_is_extended: "{{ stolon_is_new and stolon_cluster_exists and stolon_machine.services | length > 0 }}"
stolon_lacks_etcd: "{{ stolon_is_etcd and not (stolon_machine.has_etcd_data and stolon_machine.etcd_is_enabled) }}"
stolon_etcd_is_outdated: "{{ stolon_etcd_comparison | default({}) is changed }}"
stolon_packages_are_outdated: >-
  {{ not stolon_is_new and (stolon_changed_packages + stolon_machine.pending_packages) | intersect(stolon_packages) | length > 0 }}
stolon_is_outdated: >-
  {{ (not stolon_is_new or stolon_is_extended) and (stolon_packages_are_outdated or stolon_etcd_is_outdated
     or stolon_outdated_settings | length > 0 or stolon_machine.has_restart_marks) }}
stolon_is_only_planned: "{{ ansible_check_mode and (stolon_is_new or not stolon_cluster_exists) }}"
stolon_answering_hosts: "{{ stolon_database_hosts | select('in', stolon_machines) | list }}"
stolon_releases: "{{ dict(stolon_answering_hosts | zip(stolon_answering_hosts | map('extract', stolon_machines, 'release'))) }}"
# During a major upgrade, the data is newer than the keeper's programs, which a rollback still needs.
stolon_keeper_version: "{{ stolon_postgresql_version or (stolon_machine.used and stolon_machine.keeper_version) or stolon_version }}"
# The services that this machine has after the last play, and after the first.
stolon_wanted_units: "{{ (['etcd'] if stolon_is_etcd else []) + stolon_services + stolon_optional_units }}"
stolon_units: "{{ stolon_wanted_units | reject('in', stolon_optional_units | difference(stolon_machine.services)) | list }}"
stolon_optional_units: "{{ (['stolon-pgbouncer'] if stolon_has_pgbouncer else []) + (['stolon-keepalived'] if stolon_has_keepalived else []) }}"
stolon_stopped_units: "{{ stolon_machine.stopped | select('in', stolon_wanted_units) | list }}"

# A task that has a list stolon_checks fails with the advice of those that are not ok.
stolon_advice: "{{ stolon_checks | rejectattr('ok') | map(attribute='advice') | join(' ') }}"

# These need the results of check_store.yml and find_master.yml.
stolon_store_is_empty: "{{ stolon_store.stdout | from_json == {} }}"
stolon_stored: "{{ stolon_cluster_data.stdout | default('{}') | from_json }}"
stolon_is_standby_cluster: "{{ (stolon_status.stdout | from_json).standbyCluster | default(false) }}"
stolon_master_host: >-
  {{ stolon_uids | dict2items | selectattr('value', 'eq', (stolon_status.stdout | from_json).master | default(''))
     | map(attribute='key') | first | default('') }}

# For each certificate authority: the certificates of this machine, and the files that all machines share.
stolon_identities:
  store-ca: >-
    {{ stolon_services + ['stolon-monitor'] + (['stolonctl'] if stolon_is_database else [])
       + (['root'] if stolon_has_etcdctl else []) }}
  ca: "{{ (['postgres', 'superuser'] if stolon_is_database else []) + (['pgbouncer'] if stolon_has_pgbouncer else []) }}"
stolon_shared_files:
  store-ca: [store-ca.key, store-ca.crt]
  ca: [ca.key, ca.crt, superuser.password, replication.password]
stolon_key_groups:
  postgres: postgres
  superuser: postgres
  stolon-keeper: postgres
  stolon-sentinel: stolon-sentinel
  stolon-proxy: stolon-proxy
  pgbouncer: stolon-proxy
  stolon-monitor: stolon-monitor

stolon_endpoints: >-
  {{ stolon_store_endpoints or
     stolon_etcd_hosts | map('extract', stolon_addresses) | map('regex_replace', '^(.+)$', 'https://\1:2379') | sort | join(',') }}
stolon_initial_cluster: >-
  {% for host in stolon_etcd_hosts %}{{ host }}=https://{{ stolon_addresses[host] }}:2380{{ '' if loop.last else ',' }}{% endfor %}
stolon_etcd_member: sh -s {{ stolon_addresses[inventory_hostname] }}  # runs ../files/etcd-member from standard input
stolon_store_has_tls: "{{ not stolon_store_endpoints or stolon_store_tls_dir != '' }}"

# The store of the inventory, whatever the machine's own configuration says.
stolon_ctl: >-
  stolonctl --cluster-name {{ stolon_cluster_name }} --store-backend etcdv3 --store-endpoints {{ stolon_endpoints }}
  {% if stolon_store_has_tls %}
  --store-ca-file {{ stolon_ctl_tls_dir }}/store-ca.crt
  --store-cert-file {{ stolon_ctl_tls_dir }}/stolonctl.crt --store-key {{ stolon_ctl_tls_dir }}/stolonctl.key
  {% endif %}
stolon_ctl_tls_dir: /etc/stolon/tls
stolon_etcdctl_environment:
  ETCDCTL_ENDPOINTS: "{{ stolon_endpoints }}"
  ETCDCTL_CACERT: /etc/stolon/tls/store-ca.crt
  ETCDCTL_CERT: /etc/stolon/tls/root.crt
  ETCDCTL_KEY: /etc/stolon/tls/root.key

# The files in /etc/stolon that get settings, with the services that read them.
stolon_settings_files:
  cluster.env: "{{ stolon_services }}"
  keeper.env: [stolon-keeper]
  sentinel.env: [stolon-sentinel]
  proxy.env: [stolon-proxy]
  pgbouncer.env: [stolon-pgbouncer]
  etcd.env: [etcd]
stolon_own_settings_files: >-
  {{ ['cluster.env'] + (['keeper.env', 'sentinel.env'] if stolon_is_database else []) + (['proxy.env'] if stolon_services else [])
     + (['pgbouncer.env'] if stolon_has_pgbouncer else []) + (['etcd.env'] if stolon_is_etcd else []) }}
stolon_restart_marks: /run/stolon-restart
stolon_client_address: "{{ '0.0.0.0' if stolon_is_database else '127.0.0.1' }}"

stolon_metrics_address: "{{ stolon_addresses[inventory_hostname] if stolon_monitoring | bool else '127.0.0.1' }}"
stolon_has_node_exporter: "{{ stolon_is_database and stolon_has_backups and stolon_monitoring | bool }}"
stolon_scrape_jobs:
  - {name: stolon-keeper, port: 9431, hosts: "{{ stolon_database_hosts }}"}
  - {name: stolon-sentinel, port: 9432, hosts: "{{ stolon_database_hosts }}"}
  - {name: stolon-proxy, port: 9433, hosts: "{{ stolon_proxy_hosts }}"}
  - {name: etcd, port: 2381, hosts: "{{ stolon_etcd_hosts }}"}
  - {name: stolon-backup, port: 9100, hosts: "{{ stolon_database_hosts if stolon_has_backups else [] }}"}

stolon_has_pgbouncer: "{{ stolon_pgbouncer | bool and stolon_services | length > 0 }}"
stolon_pgbouncer_defaults:
  listen_addr: "{{ stolon_client_address }}"
  max_client_conn: 1000
  client_tls_sslmode: require
  client_tls_cert_file: /etc/stolon/tls/pgbouncer.crt
  client_tls_key_file: /etc/stolon/tls/pgbouncer.key

stolon_has_keepalived: "{{ stolon_is_database and stolon_virtual_address != '' }}"
stolon_holds_address: "{{ stolon_has_keepalived and stolon_virtual_address in stolon_present_addresses.stdout.split() }}"
# The first line of keepalived.conf. A machine that another one doesn't know would take the address too.
stolon_keepalived_group: "# {{ stolon_virtual_address }} on {{ stolon_database_hosts | map('extract', stolon_addresses) | join(' ') }}"

stolon_has_backups: "{{ stolon_backup | length > 0 }}"
# A run for applications' machines alone leaves the backups as they are.
stolon_manages_backups: "{{ stolon_has_backups and ansible_play_hosts_all | intersect(stolon_database_hosts) | length > 0 }}"
stolon_backup_is_directory: "{{ stolon_backup['repo1-type'] | default('posix') in ['posix', 'cifs'] }}"
# stolon-backup passes this option to pgBackRest only when it runs on a standby.
stolon_backup_standby_option: "{{ stolon_backup['backup-standby'] | default(false) | lower }}"
stolon_backs_up_standby: "{{ stolon_backup_standby_option in ['true', 'y', 'prefer'] }}"
# The pgBackRest of Debian 12 looks for a server's address among the DNS names of its certificate.
stolon_backup_aliases: "{{ [stolon_addresses[inventory_hostname]] if stolon_backs_up_standby else [] }}"
stolon_backup_units: [stolon-backup.timer, stolon-backup-heartbeat.timer, stolon-backup-server]
stolon_wanted_backup_units: >-
  {{ stolon_backup_units | reject('in', [] if stolon_backs_up_standby else ['stolon-backup-server']) | list
     if stolon_is_database and stolon_has_backups else [] }}
stolon_backup_defaults:
  repo1-retention-full: 2
  start-fast: true
  archive-copy: true
  archive-mode-check: false
  compress-type: zst
  log-level-file: "off"
  lock-path: /run/postgresql/pgbackrest  # in /tmp, any user could create the file that stops archiving
# On a shared directory, all machines would write the same temporary file.
stolon_archive_lock: "flock {{ stolon_backup['repo1-path'] | default('') }}/{{ stolon_backup_stanza }}.lock "
stolon_archive_parameters:
  archive_mode: always
  archive_timeout: 1min
  archive_command: >-
    {{ stolon_archive_lock if stolon_backup_is_directory else '' }}pgbackrest --config=/etc/pgbackrest.conf
    --stanza={{ stolon_backup_stanza }} archive-push %p
stolon_makes_backups: "{{ 'stolon-backup.timer' in stolon_machines.values() | map(attribute='services') | flatten }}"
stolon_stanzas: []  # backup_repository.yml fills it
stolon_stanza: "{{ stolon_stanzas | selectattr('name', 'eq', stolon_backup_stanza) | first | default({'db': [], 'backup': []}) }}"
# If backups were turned off for a while, the earlier ones lack the WAL of that time.
stolon_needs_first_backup: "{{ stolon_manages_backups and not ansible_check_mode and not (stolon_stanza.backup and stolon_makes_backups) }}"

stolon_hba: >-
  {{ stolon_extra_hba
     + (stolon_proxy_hosts | map('extract', stolon_addresses) | sort | map('regex_replace', '$', '/32') | list + stolon_direct_networks)
     | map('regex_replace', '^(.+)$', 'hostssl all all \1 scram-sha-256') | list }}

# stolon_spec is applied afterwards, so that a mistake in it can be corrected in a running cluster.
stolon_initial_spec:
  synchronousReplication: true
  usePgrewind: true
  maxRetainedWal: 8192
  pgParameters:
    ssl: "on"
    ssl_cert_file: /etc/stolon/tls/postgres.crt
    ssl_key_file: /etc/stolon/tls/postgres.key
    ssl_ca_file: /etc/stolon/tls/ca.crt
    password_encryption: scram-sha-256
    max_connections: "200"
    shared_buffers: 256MB
    max_slot_wal_keep_size: 10GB
    log_checkpoints: "on"
    log_lock_waits: "on"
  pgHBA: "{{ stolon_hba }}"
stolon_new_spec:
  initMode: new
  newConfig: "{{ {'locale': 'C.UTF-8', 'encoding': 'UTF8', 'dataChecksums': true} | combine(stolon_spec.newConfig | default({})) }}"
# The backup's own parameters would make the new cluster archive to the old stanza.
stolon_restore_spec:
  initMode: pitr
  mergePgParameters: false
  pitrConfig:
    dataRestoreCommand: stolon-restore --into %d --stanza {{ stolon_restore.stanza | default('') }} '{{ stolon_restore.time | default('') }}'
  pgParameters: {archive_mode: "off"}
# The default admits three standbys, and a further keeper gets no instance.
stolon_standby_limit: >-
  {{ {'maxStandbysPerSender': stolon_spec.maxStandbysPerSender | default(stolon_database_hosts | length - 1)}
     if stolon_database_hosts | length > 4 or 'maxStandbysPerSender' in stolon_spec else {} }}
# A machine's own stolon_keeper must be in the specification before its keeper starts.
stolon_special_hosts: >-
  {{ stolon_database_hosts | map('extract', hostvars) | selectattr('stolon_keeper', 'defined') | map(attribute='inventory_hostname') | list }}
stolon_keeper_sections: >-
  {{ dict(stolon_special_hosts | map('extract', stolon_uids) | zip(stolon_special_hosts | map('extract', hostvars, 'stolon_keeper'))) }}
stolon_machines_spec: "{{ stolon_standby_limit | combine({'keepers': stolon_keeper_sections} if stolon_special_hosts else {}) }}"
stolon_spec_patch: >-
  {{ {'pgHBA': stolon_hba}
     | combine({'directClients': true} if stolon_direct_networks else {})
     | combine(stolon_machines_spec)
     | combine({'pgParameters': stolon_archive_parameters} if stolon_manages_backups else {})
     | combine(stolon_spec, recursive=true) }}

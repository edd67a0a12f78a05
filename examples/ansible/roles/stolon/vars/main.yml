---
# Values that derive from the inventory. The settings are in ../defaults/main.yml.

# Without pipelining, Ansible writes each task's arguments to a file on the machine.
ansible_pipelining: true

stolon_database_hosts: "{{ groups.stolon_databases | default([]) }}"
stolon_etcd_hosts: "{{ groups.stolon_etcd | default([]) }}"
stolon_proxy_hosts: "{{ (stolon_database_hosts + groups.stolon_proxies | default([])) | unique }}"
stolon_hosts: "{{ (stolon_proxy_hosts + stolon_etcd_hosts) | unique }}"
stolon_is_database: "{{ 'stolon_databases' in group_names }}"
stolon_is_etcd: "{{ 'stolon_etcd' in group_names }}"
stolon_has_etcdctl: "{{ not stolon_store_endpoints and (stolon_is_database or stolon_is_etcd) }}"
stolon_secrets: "{{ stolon_secrets_dir | expanduser | realpath }}"

stolon_services: >-
  {{ ['stolon-sentinel', 'stolon-proxy', 'stolon-keeper'] if stolon_is_database
     else ['stolon-proxy'] if 'stolon_proxies' in group_names else [] }}
stolon_packages: "{{ ['stolonctl'] + stolon_services }}"
stolon_package_pattern: "{{ stolon_bin_dir | expanduser }}/packages/%s_*_{{ stolon_machine.architecture }}.deb"
stolon_apt_command: >-
  apt-get install --yes --allow-downgrades --no-remove -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold
  {{ stolon_packages | map('regex_replace', '^(.+)$', '/var/cache/stolon/\1.deb') | join(' ') }}

# check.yml sets stolon_machines to the output of ../files/inspect for each machine that answers.
stolon_machine: "{{ stolon_machines[inventory_hostname] }}"
stolon_is_new: "{{ (stolon_services or ['etcd']) | last not in stolon_machine.services }}"
stolon_used_hosts: "{{ stolon_machines | dict2items | selectattr('value.used') | map(attribute='key') | list }}"

# For each certificate authority: the certificates of this machine, and the files that all machines share.
stolon_identities:
  store-ca: >-
    {{ stolon_services + ['stolon-monitor'] + (['stolonctl'] if stolon_is_database else [])
       + (['root'] if stolon_has_etcdctl else []) }}
  ca: "{{ ['postgres', 'superuser'] if stolon_is_database else [] }}"
stolon_shared_files:
  store-ca: [store-ca.key, store-ca.crt]
  ca: [ca.key, ca.crt, superuser.password, replication.password]
stolon_key_groups:
  postgres: postgres
  superuser: postgres
  stolon-keeper: postgres
  stolon-sentinel: stolon-sentinel
  stolon-proxy: stolon-proxy
  stolon-monitor: stolon-monitor

stolon_endpoints: >-
  {{ stolon_store_endpoints or
     stolon_etcd_hosts | map('extract', stolon_addresses) | map('regex_replace', '^(.+)$', 'https://\1:2379') | sort | join(',') }}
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
  proxy.env: [stolon-proxy]
stolon_own_settings_files: "{{ ['cluster.env'] + (['keeper.env'] if stolon_is_database else []) + (['proxy.env'] if stolon_services else []) }}"

stolon_hba: >-
  {{ stolon_proxy_hosts | map('extract', stolon_addresses) | sort
     | map('regex_replace', '^(.+)$', 'hostssl all all \1/32 scram-sha-256') | list }}

# stolon_spec is applied afterwards, so that a mistake in it can be corrected in a running cluster.
stolon_initial_spec:
  initMode: new
  newConfig: "{{ {'locale': 'C.UTF-8', 'encoding': 'UTF8', 'dataChecksums': true} | combine(stolon_spec.newConfig | default({})) }}"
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
stolon_spec_patch: >-
  {{ {'pgHBA': stolon_hba}
     | combine({'maxStandbysPerSender': stolon_database_hosts | length - 1} if stolon_database_hosts | length > 4 else {})
     | combine(stolon_spec) }}

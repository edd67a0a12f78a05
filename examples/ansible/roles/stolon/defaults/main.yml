---
# doc/getting-started/install.md describes these variables.
stolon_cluster_name: main
stolon_postgresql_version: ""
stolon_extra_packages: []
stolon_database: app
stolon_spec: {}
stolon_dns_names: []
stolon_virtual_address: ""
stolon_replica_port: ""
stolon_direct_networks: []
stolon_extra_hba: []
stolon_renew_days: 60
stolon_timeout: 300

stolon_backup: {}
stolon_backup_stanza: "{{ stolon_cluster_name }}"
stolon_restore: {}
stolon_monitoring: false
stolon_pgbouncer: false
stolon_pgbouncer_settings: {}
stolon_reboot: false
stolon_discard_unreplicated: false

stolon_store_endpoints: ""
stolon_store_tls_dir: ""

stolon_secrets_dir: "{{ inventory_dir }}/secrets"
stolon_bin_dir: "{{ playbook_dir }}/../../bin"

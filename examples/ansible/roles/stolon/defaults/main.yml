---
# ../../../README.md describes these variables.
stolon_cluster_name: main
stolon_postgresql_version: 15
stolon_database: app
stolon_spec: {}
stolon_dns_names: []
stolon_renew_days: 60
stolon_timeout: 300

stolon_store_endpoints: ""
stolon_store_tls_dir: ""

stolon_secrets_dir: "{{ inventory_dir }}/secrets"
stolon_bin_dir: "{{ playbook_dir }}/../../bin"

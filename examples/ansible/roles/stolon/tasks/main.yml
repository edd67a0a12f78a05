---
# These tasks run on all machines at once. So they leave the packages and settings of a machine that is
# in service to update.yml.
- name: Check the inventory, and inspect the machines
  ansible.builtin.import_tasks: inspect.yml

- name: Check the machines and the secrets
  ansible.builtin.import_tasks: check.yml

# Each further task needs the results of the previous ones, which check mode doesn't have.
- name: Report a machine that would be installed
  ansible.builtin.debug:
    msg: This machine has passed the checks, and would get {{ stolon_units | join(', ') }}.
  when: stolon_is_only_planned
  changed_when: true

- name: Leave out that machine
  ansible.builtin.meta: end_host
  when: stolon_is_only_planned

- name: Copy the packages that differ
  ansible.builtin.include_tasks: copy_packages.yml
  when: stolon_changed_packages | length > 0

- name: Install a new machine
  ansible.builtin.include_tasks: install.yml
  when: stolon_is_new

- name: Install PostgreSQL and the further packages
  ansible.builtin.include_tasks: packages.yml
  when: stolon_missing_packages | length > 0 or stolon_has_pgbouncer or stolon_has_node_exporter

- name: Copy the cluster data each day
  ansible.builtin.copy:
    src: stolon-clusterdata
    dest: /etc/cron.daily/
    mode: "0755"
  when: stolon_is_database

- name: Copy the cluster data after each change of master
  ansible.builtin.copy:
    content: |
      * * * * * root /etc/cron.daily/stolon-clusterdata --if-moved >/dev/null 2>&1
    dest: /etc/cron.d/stolon-clusterdata
    mode: "0644"
  when: stolon_is_database

- name: Prepare a new member of etcd
  ansible.builtin.include_tasks: etcd_install.yml
  when: stolon_lacks_etcd

- name: Try the credentials of an existing etcd before they replace the cluster's
  ansible.builtin.include_tasks: check_store_credentials.yml
  vars:
    stolon_ctl_tls_dir: /run/stolon-ansible
  when: stolon_store_tls_dir != '' and stolon_cluster_exists

- name: Provide the store's credentials
  ansible.builtin.include_tasks: credentials.yml
  vars:
    stolon_authority: store-ca
    stolon_supplied_dir: "{{ stolon_store_tls_dir and stolon_store_tls_dir | expanduser | realpath }}"
    stolon_servers: "{{ [inventory_hostname] }}"
    stolon_aliases: "{{ stolon_dns_names }}"
    stolon_further_addresses: []
  when: stolon_store_has_tls

- name: Install etcd
  ansible.builtin.include_tasks: etcd.yml
  when: stolon_has_etcdctl and (stolon_is_new or stolon_lacks_etcd or stolon_update_etcd | bool or not stolon_cluster_exists)

- name: Check that the store and the machines belong together
  ansible.builtin.import_tasks: check_store.yml

- name: Maintain the keepers and the members of etcd
  ansible.builtin.include_tasks: members.yml
  when: stolon_cluster_exists

- name: Configure etcdctl for login shells
  ansible.builtin.template:
    src: etcdctl.sh.j2
    dest: /etc/profile.d/etcdctl.sh
    mode: "0644"
  when: stolon_has_etcdctl and stolon_machine.checksums.get('etcdctl.sh') != lookup('template', 'etcdctl.sh.j2') | hash('sha256')

- name: Provide PostgreSQL's credentials
  ansible.builtin.include_tasks: credentials.yml
  vars:
    stolon_authority: ca
    stolon_supplied_dir: ""
    # Any proxy may lead to any instance. An application's machine has a certificate only for its PgBouncer.
    stolon_servers: "{{ stolon_database_hosts if stolon_is_database else [inventory_hostname] }}"
    stolon_aliases: "{{ stolon_dns_names + stolon_backup_aliases if stolon_is_database else [] }}"
    stolon_further_addresses: "{{ [stolon_virtual_address] if stolon_has_keepalived else [] }}"

- name: Configure the backups
  ansible.builtin.include_tasks: backup_repository.yml
  when: stolon_manages_backups

- name: Start the cluster and apply its specification
  ansible.builtin.import_tasks: cluster.yml

# This also keeps a repeated run from getting past a machine whose update has failed.
- name: Wait for the services of a machine that needs no update
  ansible.builtin.import_tasks: await_services.yml
  when: not stolon_is_new and not stolon_is_outdated

- name: Select the machine for an update
  ansible.builtin.group_by:
    key: stolon_outdated
  when: stolon_is_outdated
  changed_when: stolon_packages_are_outdated

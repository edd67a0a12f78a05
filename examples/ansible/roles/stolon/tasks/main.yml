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

- name: Create the directory for the packages
  ansible.builtin.file:
    path: /var/cache/stolon
    state: directory
    mode: "0755"
  when: "'stolonctl.deb' not in stolon_machine.checksums"

- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ stolon_source }}"
    dest: /var/cache/stolon/{{ item }}.deb
    mode: "0644"
  loop: "{{ stolon_packages }}"
  vars:
    stolon_source: "{{ lookup('fileglob', stolon_package_pattern | format(item)) }}"
  # Comparing each file on the machine would take much longer.
  when: stolon_machine.checksums.get(item + '.deb', 'none') not in stolon_package_checksums

- name: Install a new machine
  ansible.builtin.include_tasks: install.yml
  when: stolon_is_new

- name: Install PostgreSQL and the further packages
  ansible.builtin.import_tasks: packages.yml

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
  when: stolon_store_has_tls

- name: Install etcd
  ansible.builtin.include_tasks: etcd.yml
  when: stolon_has_etcdctl

- name: Check that the store and the machines belong together
  ansible.builtin.import_tasks: check_store.yml

- name: Provide PostgreSQL's credentials
  ansible.builtin.include_tasks: credentials.yml
  vars:
    stolon_authority: ca
    stolon_supplied_dir: ""
    # Any proxy may lead to any instance. An application's machine has a certificate only for its PgBouncer.
    stolon_servers: "{{ stolon_database_hosts if stolon_is_database else [inventory_hostname] }}"
    stolon_aliases: "{{ stolon_dns_names if stolon_is_database else [] }}"

- name: Configure the backups
  ansible.builtin.include_tasks: backup_repository.yml
  when: stolon_manages_backups

- name: Start the cluster and apply its specification
  ansible.builtin.import_tasks: cluster.yml

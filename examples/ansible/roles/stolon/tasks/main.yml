---
# These tasks run on all machines at once. So they leave the packages and settings of a machine that is
# in service to update.yml.
- name: Check the inventory, the machines and the secrets
  ansible.builtin.import_tasks: check.yml

- name: Create the directory for the packages
  ansible.builtin.file:
    path: /var/cache/stolon
    state: directory
    mode: "0755"

- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ lookup('fileglob', stolon_package_pattern | format(item)) }}"
    dest: /var/cache/stolon/{{ item }}.deb
    mode: "0644"
  loop: "{{ stolon_packages }}"

- name: Install a new machine
  ansible.builtin.include_tasks: install.yml
  when: stolon_is_new

- name: Try the credentials of an existing etcd before they replace the cluster's
  ansible.builtin.include_tasks: check_store_credentials.yml
  vars:
    stolon_ctl_tls_dir: /run/stolon-ansible
  when: stolon_store_tls_dir and stolon_used_hosts

- name: Provide the store's credentials
  ansible.builtin.include_tasks: credentials.yml
  vars:
    stolon_authority: store-ca
    stolon_supplied_dir: "{{ stolon_store_tls_dir and stolon_store_tls_dir | expanduser | realpath }}"
    stolon_servers: "{{ [inventory_hostname] }}"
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
    stolon_servers: "{{ stolon_database_hosts }}"  # any proxy may lead to any instance

- name: Start the cluster and apply its specification
  ansible.builtin.import_tasks: cluster.yml

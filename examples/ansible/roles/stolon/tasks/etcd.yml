---
# Needs etcd's credentials, by which ../files/inspect tells this member from another etcd.
- name: Install etcdctl
  ansible.builtin.copy:
    src: "{{ stolon_bin_dir | expanduser | realpath }}/etcdctl"
    dest: /usr/local/bin/etcdctl
    mode: "0755"
    force: "{{ stolon_update_etcd | bool }}"
  when: stolon_is_new or stolon_update_etcd | bool

- name: Compare etcd with the new one
  ansible.builtin.copy:
    src: "{{ stolon_bin_dir | expanduser | realpath }}/etcd"
    dest: /usr/local/bin/etcd
    mode: "0755"
  check_mode: true
  register: stolon_etcd_comparison
  when: stolon_is_etcd and stolon_update_etcd | bool

- name: Install etcd's service
  ansible.builtin.template:
    src: etcd.service.j2
    dest: /etc/systemd/system/etcd.service
    mode: "0644"
  when: stolon_is_etcd and 'etcd' not in stolon_machine.services

- name: Start the etcd of a new cluster
  ansible.builtin.systemd:
    name: etcd
    state: started
    enabled: true
    daemon_reload: true
  when: stolon_is_etcd and not stolon_cluster_exists

- name: Create etcd's users, and enable authentication
  ansible.builtin.command: /usr/share/stolon/etcd-roles --enable-auth stolon/cluster/{{ stolon_cluster_name }}
  environment: "{{ stolon_etcdctl_environment }}"
  when: not stolon_cluster_exists and inventory_hostname == stolon_admin_host
  changed_when: true

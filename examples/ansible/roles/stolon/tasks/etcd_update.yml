---
- name: Copy the new etcd
  ansible.builtin.copy:
    src: "{{ stolon_bin_dir | expanduser | realpath }}/etcd"
    dest: /var/cache/stolon/etcd
    mode: "0755"

- name: Take a snapshot, and install the new etcd
  ansible.builtin.command:
    cmd: "{{ stolon_etcd_member }} update /var/cache/stolon/etcd {{ stolon_restart_marks }}/etcd"
    stdin: "{{ lookup('file', 'etcd-member') }}"
  environment: "{{ stolon_etcdctl_environment }}"
  changed_when: true

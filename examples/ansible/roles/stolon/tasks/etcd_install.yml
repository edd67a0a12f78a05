---
# Prepares a member that has not joined yet. etcd.yml starts it in a new cluster, and members.yml in an existing one.
- name: Install etcd
  ansible.builtin.copy:
    src: "{{ stolon_bin_dir | expanduser | realpath }}/etcd"
    dest: /usr/local/bin/etcd
    mode: "0755"
    force: false

- name: Create etcd's user
  ansible.builtin.user:
    name: etcd
    system: true
    create_home: false
    shell: /usr/sbin/nologin

- name: Create etcd's directories
  ansible.builtin.shell: install -d -o etcd -g etcd -m 700 /var/lib/etcd && install -d -g etcd -m 750 /etc/etcd
  changed_when: true

- name: Write etcd's settings on a machine that is in service
  ansible.builtin.import_tasks: write_settings.yml
  vars:
    stolon_written_settings: [etcd.env]
  when: not stolon_is_new and 'etcd' not in stolon_machine.services

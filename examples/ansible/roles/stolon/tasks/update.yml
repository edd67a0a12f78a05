---
# Brings the packages and settings of a machine in service up to date. Run it in a play with "serial: 1", after main.yml.
- name: Find out whether the services work
  ansible.builtin.command:
    cmd: sh -s 0 {{ stolon_units | join(' ') }}
    stdin: "{{ lookup('file', 'await-services') }}"
  register: stolon_readiness
  failed_when: false
  changed_when: false

# A machine on which an update has failed must be repairable.
- name: Require a healthy cluster before a working machine is changed
  ansible.builtin.include_tasks: require_health.yml
  when: stolon_readiness.rc | default(0) == 0

- name: Update etcd
  ansible.builtin.include_tasks: etcd_update.yml
  when: stolon_etcd_is_outdated

- name: Install and configure stolon
  ansible.builtin.import_tasks: configure.yml

- name: Grant the permissions that the new version needs
  ansible.builtin.command: /usr/share/stolon/etcd-roles stolon/cluster/{{ stolon_cluster_name }}
  environment: "{{ stolon_etcdctl_environment }}"
  when: stolon_has_etcdctl and stolon_packages_are_outdated
  changed_when: true

- name: Restart etcd if it is marked
  ansible.builtin.command:
    cmd: "{{ stolon_etcd_member }} restart {{ stolon_restart_marks }}/etcd"
    stdin: "{{ lookup('file', 'etcd-member') }}"
  environment: "{{ stolon_etcdctl_environment }}"
  when:
    - "'etcd' in stolon_machine.services"
    - "'etcd.env' in stolon_outdated_settings or stolon_etcd_is_outdated or stolon_machine.has_restart_marks"
  changed_when: true

- name: Restart the other marked services
  ansible.builtin.command:
    cmd: sh -s {{ stolon_restart_marks }}
    stdin: "{{ lookup('file', 'restart-marked') }}"
  when: stolon_outdated_settings | length > 0 or stolon_machine.has_restart_marks
  changed_when: true

- name: Wait for the services
  ansible.builtin.import_tasks: await_services.yml

---
- name: Find out whether the services work
  ansible.builtin.script: await-services 0 {{ stolon_units | join(' ') }}
  register: stolon_readiness
  failed_when: false
  changed_when: false

# A machine on which an update has failed must be repairable.
- name: Require a healthy cluster before a working machine is changed
  ansible.builtin.include_tasks: require_health.yml
  when: stolon_readiness.rc | default(0) == 0

- name: Install and configure stolon
  ansible.builtin.import_tasks: configure.yml

- name: Grant the permissions that the new version needs
  ansible.builtin.command: /usr/share/stolon/etcd-roles stolon/cluster/{{ stolon_cluster_name }}
  environment: "{{ stolon_etcdctl_environment }}"
  when: stolon_has_etcdctl and stolon_pending_packages is changed
  changed_when: true

- name: Restart the marked services
  ansible.builtin.script: restart-marked {{ stolon_restart_marks }}
  when: stolon_outdated_settings | length > 0 or stolon_machine.has_restart_marks

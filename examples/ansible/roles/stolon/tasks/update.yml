---
# Brings the packages and settings of a machine up to date. Run it in a play with "serial: 1", after main.yml.
- name: Compare the packages
  ansible.builtin.command: "{{ stolon_apt_command }} --simulate"
  register: stolon_pending_packages
  changed_when: stolon_pending_packages.stdout is search('(?m)^(Inst|Conf) stolon')
  check_mode: false

- name: Compare the settings
  ansible.builtin.blockinfile:
    path: /etc/stolon/{{ item }}
    block: "{{ lookup('template', item + '.j2') }}"
  loop: "{{ stolon_own_settings_files }}"
  register: stolon_pending_settings
  check_mode: true
  diff: false  # the administrator's lines may contain passwords

- name: Record whether the machine is outdated
  ansible.builtin.set_fact:
    stolon_is_outdated: "{{ stolon_pending_packages.changed or stolon_pending_settings.changed }}"

- name: Change the machine
  when: stolon_is_outdated
  block:
    - name: Find out whether the services work
      ansible.builtin.script: await-services 0 {{ stolon_services | join(' ') }}
      register: stolon_readiness
      failed_when: false
      changed_when: false

    # A machine on which an update has failed must be repairable.
    - name: Require a healthy cluster before a working machine is changed
      ansible.builtin.command: "{{ stolon_ctl }} wait --timeout {{ stolon_timeout }}s"
      delegate_to: "{{ stolon_admin_host }}"
      when: stolon_readiness.rc | default(0) == 0
      changed_when: false

    - name: Install and configure stolon
      ansible.builtin.import_tasks: configure.yml

    - name: Grant the permissions that the new version needs
      ansible.builtin.command: /usr/share/stolon/etcd-roles stolon/cluster/{{ stolon_cluster_name }}
      environment: "{{ stolon_etcdctl_environment }}"
      when: stolon_has_etcdctl and stolon_installation is changed
      changed_when: true

# Also without a change, so that a repeated run doesn't get past a machine that has failed.
- name: Wait for the services
  ansible.builtin.script: await-services {{ stolon_timeout }} {{ stolon_services | join(' ') }}
  changed_when: false

- name: Require a healthy cluster after the change
  ansible.builtin.command: "{{ stolon_ctl }} wait --timeout {{ stolon_timeout }}s"
  delegate_to: "{{ stolon_admin_host }}"
  when: stolon_is_outdated
  changed_when: false

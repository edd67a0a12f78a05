---
# The apt module can't install files that depend on each other in one transaction.
- name: Install stolon's packages
  ansible.builtin.command: "{{ stolon_apt_command }}"
  environment:
    DEBIAN_FRONTEND: noninteractive
    NEEDRESTART_SUSPEND: "1"
    LC_ALL: C
  register: stolon_installation
  changed_when: "'Setting up' in stolon_installation.stdout"

- name: Write the settings
  ansible.builtin.blockinfile:
    path: /etc/stolon/{{ item }}
    block: "{{ lookup('template', item + '.j2') }}"
  loop: "{{ stolon_own_settings_files }}"
  register: stolon_settings
  diff: false  # the administrator's lines may contain passwords

- name: Restart the running services whose settings have changed
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: restarted
    no_block: true
  loop: >-
    {{ stolon_settings.results | select('changed') | map(attribute='item') | map('extract', stolon_settings_files)
       | flatten | intersect(stolon_machine.services) }}

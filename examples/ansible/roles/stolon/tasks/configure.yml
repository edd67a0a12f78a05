---
# The apt module can't install files that depend on each other in one transaction.
- name: Install stolon's packages  # noqa: no-handler
  ansible.builtin.command: "{{ stolon_apt_command }}"
  environment: "{{ stolon_apt_environment }}"
  when: stolon_is_new or stolon_pending_packages is changed
  changed_when: true

# The marks come first and stay on the machine, so that the next run completes an interrupted one.
- name: Mark the running services whose settings change
  ansible.builtin.command: install -D /dev/null {{ stolon_restart_marks }}/{{ item }}
  loop: "{{ stolon_outdated_settings | map('extract', stolon_settings_files) | flatten | intersect(stolon_machine.services) }}"
  changed_when: true

- name: Write the settings
  ansible.builtin.blockinfile:
    path: /etc/stolon/{{ item }}
    block: "{{ lookup('template', item + '.j2') }}"
    create: true
    mode: "{{ '0644' if item == 'cluster.env' else '0600' }}"
  loop: "{{ stolon_outdated_settings }}"
  diff: false  # the administrator's lines may contain passwords

---
# The apt module can't install files that depend on each other in one transaction.
- name: Install stolon's packages
  ansible.builtin.command: "{{ stolon_apt_command }}"
  environment: "{{ stolon_apt_environment }}"
  when: stolon_is_new or stolon_packages_are_outdated
  changed_when: true

# The marks come first and stay on the machine, so that the next run completes an interrupted one.
- name: Mark the running services whose settings change
  ansible.builtin.shell: install -d {{ stolon_restart_marks }} && cd {{ stolon_restart_marks }} && touch {{ stolon_marked | join(' ') }}
  vars:
    stolon_marked: "{{ stolon_outdated_settings | map('extract', stolon_settings_files) | flatten | intersect(stolon_machine.services) }}"
  when: stolon_marked | length > 0
  changed_when: true

- name: Write the settings
  ansible.builtin.import_tasks: write_settings.yml
  vars:
    stolon_written_settings: "{{ stolon_outdated_settings }}"

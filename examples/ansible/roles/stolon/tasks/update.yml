---
# Brings the packages and settings of a machine up to date. Run it in a play with "serial: 1", after main.yml.
- name: Update a machine that was in service
  when: (not stolon_is_new or stolon_is_extended) and not stolon_is_only_planned
  block:
    - name: Compare the packages
      ansible.builtin.command: "{{ stolon_apt_command }} --simulate"
      register: stolon_pending_packages
      changed_when: stolon_pending_packages.stdout is search('(?m)^(Inst|Conf) stolon')
      check_mode: false

    - name: Change the machine
      ansible.builtin.include_tasks: update_machine.yml
      when: stolon_pending_packages is changed or stolon_outdated_settings | length > 0 or stolon_machine.has_restart_marks

    # Also without a change, so that a repeated run doesn't get past a machine that has failed.
    - name: Wait for the services
      ansible.builtin.script: await-services {{ stolon_timeout }} {{ stolon_units | join(' ') }}
      changed_when: false

---
# Provides stolon_master_host.
- name: Read the status
  ansible.builtin.command: "{{ stolon_ctl }} status --format json-v2"
  delegate_to: "{{ stolon_admin_host }}"
  run_once: true
  register: stolon_status
  changed_when: false
  check_mode: false

- name: Require a master
  ansible.builtin.fail:
    msg: No machine of the inventory has the master. {{ (stolon_status.stdout | from_json).summary }} See 'stolonctl status'.
  run_once: true
  when: stolon_master_host == ''

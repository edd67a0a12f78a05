---
- name: Find the master
  ansible.builtin.import_tasks: find_master.yml

# The service continues if the playbook is interrupted.
- name: Wait for the first backup
  ansible.builtin.systemd:
    name: stolon-backup.service
    state: started
  delegate_to: "{{ stolon_master_host }}"
  run_once: true

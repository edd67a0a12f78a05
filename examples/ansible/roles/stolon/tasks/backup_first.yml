---
- name: Find the master
  ansible.builtin.import_tasks: find_master.yml

- name: Find the standby that makes the backups
  ansible.builtin.command: stolon-backup standby
  delegate_to: "{{ stolon_master_host }}"
  run_once: true
  register: stolon_backup_standby
  changed_when: false

- name: Choose that standby's machine, or else the master's
  ansible.builtin.set_fact:
    stolon_backup_host: >-
      {{ stolon_addresses | dict2items | selectattr('value', 'eq', stolon_backup_standby.stdout) | map(attribute='key')
         | first | default(stolon_master_host) }}
  run_once: true

# The service continues if the playbook is interrupted.
- name: Wait for the first backup
  ansible.builtin.systemd:
    name: stolon-backup.service
    state: started
  delegate_to: "{{ stolon_backup_host }}"
  run_once: true
  when: not stolon_stanza.backup

# That service would do nothing if the stanza has a backup of today.
- name: Make a backup from which the new WAL can be restored
  ansible.builtin.command: stolon-backup backup --type=full --no-expire-auto
  delegate_to: "{{ stolon_backup_host }}"
  run_once: true
  when: stolon_stanza.backup | length > 0
  changed_when: true

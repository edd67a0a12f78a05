---
- name: Start the server through which a standby's backup reaches the master
  ansible.builtin.systemd:
    name: stolon-backup-server
    state: started
    enabled: true
  when: not ansible_check_mode and 'stolon-backup-server' in stolon_wanted_backup_units | difference(stolon_machine.services)

- name: Make the first backup
  ansible.builtin.include_tasks: backup_first.yml
  when: stolon_needs_first_backup

- name: Start the timers of the backups
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: started
    enabled: true
  loop: "{{ stolon_wanted_backup_units | select('search', '[.]timer$') | reject('in', stolon_machine.services) | list }}"

# check.yml has required that archiving is turned off with the timers. The repository and its configuration stay.
- name: Stop the services of backups that are no longer wanted
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: stopped
    enabled: false
  loop: "{{ stolon_backup_units | select('in', stolon_machine.services) | reject('in', stolon_wanted_backup_units) | list }}"

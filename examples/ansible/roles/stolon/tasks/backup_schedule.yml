---
- name: Make the first backup
  ansible.builtin.include_tasks: backup_first.yml
  when: stolon_needs_first_backup

- name: Start the timers of the backups
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: started
    enabled: true
  loop: "{{ stolon_backup_timers | reject('in', stolon_machine.services) | list }}"
  when: stolon_is_database and stolon_has_backups

# check.yml has required that archiving is turned off too. The repository and its configuration stay.
- name: Stop the timers of backups that are no longer wanted
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: stopped
    enabled: false
  loop: "{{ stolon_backup_timers | select('in', stolon_machine.services) | list }}"
  when: not stolon_has_backups

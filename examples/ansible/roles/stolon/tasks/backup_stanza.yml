---
# A machine that has lost its mount must not get a second repository on its own disk.
- name: Check that all machines see the same stanzas
  ansible.builtin.include_tasks: backup_directory.yml
  when: stolon_backup_is_directory

- name: Find the master
  ansible.builtin.import_tasks: find_master.yml

# For an existing stanza, this only checks that it belongs to the cluster.
- name: Create the stanza
  ansible.builtin.command: stolon-backup stanza-create
  delegate_to: "{{ stolon_master_host }}"
  run_once: true
  register: stolon_stanza_creation
  failed_when: false
  changed_when: stolon_backup_stanza not in stolon_stanzas | map(attribute='name')

- name: Require the stanza
  ansible.builtin.fail:
    msg: >-
      pgBackRest can't use the stanza '{{ stolon_backup_stanza }}'. Check that the repository is writable, or set stolon_backup_stanza
      to a new name. {{ stolon_stanza_creation.stdout }} {{ stolon_stanza_creation.stderr }}
  run_once: true
  when: stolon_stanza_creation.rc != 0

- name: Check that the other machines see a new stanza
  ansible.builtin.include_tasks: backup_directory.yml
  when: stolon_backup_is_directory and stolon_stanza_creation is changed

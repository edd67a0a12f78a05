---
# Configures pgBackRest on all database machines, before any of them archives or restores.
- name: Prepare the shared directory
  when: stolon_is_database and stolon_backup_is_directory
  block:
    # The playbook doesn't create it, because it would then be on the machine's own disk.
    - name: Give the directory to postgres if it is empty
      ansible.builtin.command:
        argv: [find, "{{ stolon_backup['repo1-path'] }}", -maxdepth, "0", -empty, "!", -user, postgres, -exec, chown, "postgres:", "{}", ";", -print]
      register: stolon_handover
      failed_when: false
      changed_when: stolon_handover.stdout != ''

    - name: Try whether postgres can write there
      ansible.builtin.command: runuser -u postgres -- test -w {{ stolon_backup['repo1-path'] }}
      register: stolon_access
      failed_when: false
      changed_when: false

    - name: Require the directory
      ansible.builtin.fail:
        msg: >-
          The user postgres can't write to {{ stolon_backup['repo1-path'] }}. Mount the shared directory there, and make postgres its
          owner. That user needs the same numeric id on all database machines.
      when: stolon_access.rc | default(0) != 0

# A configuration with a wrong key, passphrase or stanza must never replace one that works, so it is tried first.
- name: Try the configuration
  when: stolon_is_database and not ansible_check_mode
  block:
    - name: List the repository's stanzas
      ansible.builtin.command:
        cmd: stolon-backup validate {{ stolon_backup_stanza }}
        stdin: "{{ lookup('template', 'pgbackrest.conf.j2') }}"
      register: stolon_repository
      failed_when: false
      changed_when: false
      no_log: true  # the configuration has the repository's keys

    - name: Require a repository that can be read
      ansible.builtin.fail:
        msg: Check stolon_backup, and that this machine reaches the repository. {{ stolon_repository.stderr }}
      when: stolon_repository.rc != 0

- name: Check the stanzas
  run_once: true
  when: not ansible_check_mode
  block:
    # The first machine of a run may have no database.
    - name: Record the stanzas for all machines
      ansible.builtin.set_fact:
        stolon_stanzas: >-
          {{ ansible_play_hosts | map('extract', hostvars, 'stolon_repository') | selectattr('stdout', 'defined')
             | map(attribute='stdout') | first | from_json }}

    - name: Keep the archives of different clusters apart
      ansible.builtin.fail:
        msg: "{{ stolon_advice }}"
      when: stolon_advice != ''
      vars:
        stolon_restorable: "{{ stolon_stanzas | selectattr('backup') | list }}"
        stolon_restore_command: "{{ stolon_stored.cluster.spec.pitrConfig.dataRestoreCommand | default('') }}"
        stolon_system_id: "{{ stolon_stored.dbs[stolon_stored.cluster.status.master | default('')].status.systemdID | default('') }}"
        stolon_checks:
          - ok: "{{ stolon_stored.cluster.spec.role | default('') != 'standby' }}"
            advice: A standby cluster can't make backups. Remove stolon_backup; see "Backups" in doc/operations/sites.md.
          - ok: "{{ not stolon_store_is_empty or stolon_backup_stanza not in stolon_stanzas | map(attribute='name') }}"
            advice: >-
              The repository already has the stanza '{{ stolon_backup_stanza }}', and a new cluster needs one of its own. Set
              stolon_backup_stanza to a new name. To start from the old backups, also set stolon_restore; see doc/operations/pitr.md.
          - ok: >-
              {{ not stolon_store_is_empty or not stolon_restore or stolon_version | string in
                 stolon_restorable | selectattr('name', 'eq', stolon_restore.stanza) | map(attribute='db') | flatten | map(attribute='version') }}
            advice: >-
              The stanza in stolon_restore has no backup of PostgreSQL {{ stolon_version }}. Correct it or stolon_postgresql_version.
              The stanzas with backups are {{ stolon_restorable | map(attribute='name') | list }}.
          # An upgrade of the stanza appends the new version to its list of databases.
          - ok: "{{ not stolon_system_id or not stolon_stanza.db or (stolon_stanza.db | last)['system-id'] | string == stolon_system_id | string }}"
            advice: >-
              The stanza '{{ stolon_backup_stanza }}' belongs to another cluster, or to the version before a major upgrade. Set
              stolon_backup_stanza to a new name.
          - ok: "{{ stolon_restore_command is not search('--stanza[ =]' + stolon_backup_stanza | regex_escape + '( |$)') }}"
            advice: >-
              This cluster was restored from the stanza '{{ stolon_backup_stanza }}', with whose timelines its own could conflict.
              Set stolon_backup_stanza to a new name.

- name: Configure pgBackRest
  when: stolon_is_database
  block:
    - name: Write pgBackRest's configuration
      ansible.builtin.template:
        src: pgbackrest.conf.j2
        dest: /etc/pgbackrest.conf
        owner: root
        group: postgres
        mode: "0640"
      diff: false  # it has the repository's keys

    - name: Write the settings of stolon-backup
      ansible.builtin.template:
        src: backup.env.j2
        dest: /etc/stolon/backup.env
        mode: "0644"

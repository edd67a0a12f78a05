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

- name: Configure pgBackRest
  when: stolon_is_database
  block:
    # A configuration with a wrong key or passphrase never replaces one that works.
    - name: Write pgBackRest's configuration, if the repository can be read with it
      ansible.builtin.template:
        src: pgbackrest.conf.j2
        dest: /etc/pgbackrest.conf
        owner: root
        group: postgres
        mode: "0640"
        validate: stolon-backup validate %s {{ stolon_backup_stanza }}
      diff: false  # it has the repository's keys

    - name: Write the settings of stolon-backup
      ansible.builtin.template:
        src: backup.env.j2
        dest: /etc/stolon/backup.env
        mode: "0644"
  rescue:
    - name: Report a repository that can't be used
      ansible.builtin.fail:
        msg: >-
          Check stolon_backup, and that this machine reaches the repository.
          {{ ansible_failed_result.stderr | default(ansible_failed_result.msg) }}

- name: Check the stanzas
  run_once: true
  when: not ansible_check_mode
  block:
    - name: List the repository's stanzas
      ansible.builtin.command: runuser -u postgres -- pgbackrest --config=/etc/pgbackrest.conf info --output=json
      delegate_to: "{{ stolon_admin_host }}"
      register: stolon_repository
      changed_when: false

    - name: Keep the archives of different clusters apart
      ansible.builtin.fail:
        msg: "{{ stolon_advice }}"
      when: stolon_advice != ''
      vars:
        stolon_restorable: "{{ stolon_stanzas | selectattr('backup') | list }}"
        stolon_restore_command: "{{ (stolon_cluster_data.stdout | default('{}') | from_json).cluster.spec.pitrConfig.dataRestoreCommand | default('') }}"
        stolon_checks:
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
          - ok: "{{ stolon_restore_command is not search('--stanza[ =]' + stolon_backup_stanza | regex_escape + '( |$)') }}"
            advice: >-
              This cluster was restored from the stanza '{{ stolon_backup_stanza }}', with whose timelines its own could conflict.
              Set stolon_backup_stanza to a new name.

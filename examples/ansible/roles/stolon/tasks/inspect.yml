---
# These tasks change nothing. They consider every machine of the inventory, also under --limit.
- name: Check the inventory
  run_once: true
  block:
    # This comes first, because the role's own facts have the same prefix.
    - name: Refuse unknown variables and groups
      ansible.builtin.fail:
        msg: >-
          The role doesn't know {{ stolon_unknown | join(', ') }}. Correct the name; doc/getting-started/install.md lists the
          variables and the groups.
      vars:
        stolon_known: "{{ lookup('file', role_path + '/defaults/main.yml') | from_yaml | list + ['stolon_address', 'stolon_keeper'] + stolon_requests }}"
        stolon_given: "{{ groups.all | map('extract', hostvars) | map('list') | flatten | unique }}"
        stolon_unknown: >-
          {{ stolon_given | select('match', '(?i)stolon_') | difference(stolon_known)
             + groups | select('match', 'stolon_') | difference(['stolon_databases', 'stolon_etcd', 'stolon_proxies']) }}
      when: stolon_unknown | length > 0

    - name: Derive the addresses and the keepers' uids
      ansible.builtin.set_fact:
        stolon_addresses: "{{ stolon_addresses | default({}) | combine({item: stolon_item_address}) }}"
        stolon_uids: "{{ stolon_uids | default({}) | combine({item: item | lower | regex_replace('[^a-z0-9]', '_')}) }}"
      vars:
        stolon_item_address: "{{ hostvars[item].stolon_address | default(hostvars[item].ansible_host) | default(item) }}"
      loop: "{{ stolon_hosts }}"

    - name: Check the inventory
      ansible.builtin.fail:
        msg: "{{ stolon_advice }}"
      when: stolon_advice != ''
      vars:
        stolon_checks:
          - ok: "{{ stolon_database_hosts | length >= 2 }}"
            advice: Synchronous replication needs two machines in stolon_databases, and three to survive a failure.
          - ok: "{{ stolon_addresses.values() | select('match', '[0-9]+([.][0-9]+){3}$') | unique | length == stolon_hosts | length }}"
            advice: Set ansible_host or stolon_address to each machine's own IPv4 address. They are {{ stolon_addresses }}.
          - ok: "{{ stolon_uids.values() | unique | length == stolon_hosts | length }}"
            advice: Two machines would get the same uid, so rename one. The uids are {{ stolon_uids }}.
          - ok: "{{ (stolon_etcd_hosts == []) != (stolon_store_endpoints == '') and (stolon_etcd_hosts == [] or not stolon_store_tls_dir) }}"
            advice: Either list machines in stolon_etcd, or describe an existing etcd with stolon_store_endpoints and stolon_store_tls_dir.
          - ok: "{{ stolon_store_endpoints is string and ' ' not in stolon_store_endpoints }}"
            advice: Give stolon_store_endpoints as one string, with commas and no spaces between the URLs.
          - ok: "{{ stolon_dns_names is sequence and stolon_dns_names is not string }}"
            advice: Give stolon_dns_names as a list, such as [db.example.com].
          - ok: "{{ stolon_virtual_address is string and stolon_virtual_address not in stolon_addresses.values()
                    and stolon_virtual_address is match('$|((25[0-5]|(2[0-4]|1[0-9]|[1-9]?)[0-9])([.](?!$)|$)){4}$') }}"
            advice: Set stolon_virtual_address to an unused IPv4 address without a prefix length, such as 10.77.0.100.
          - ok: "{{ stolon_extra_packages is sequence and stolon_extra_packages is not string }}"
            advice: Give stolon_extra_packages as a list, such as [postgresql-17-cron].
          - ok: "{{ stolon_requests | select('in', hostvars[inventory_hostname]) | map('extract', hostvars[inventory_hostname]) | list
                    == query('vars', *stolon_requests | select('in', hostvars[inventory_hostname])) }}"
            advice: "{{ stolon_requests | join(' and ') }} are for one run, so give them with -e, and not in the inventory."
          - ok: "{{ stolon_remove is string }}"
            advice: Give stolon_remove as one string, with commas between the names, such as -e stolon_remove=db2,db3.
          - ok: "{{ stolon_replica_port | string is match('[0-9]{0,5}$') and stolon_replica_port | int < 65536
                    and stolon_replica_port | int not in range(1, 1024) | list + [2379, 2380, 5432, 5433, 6432] }}"
            advice: Set stolon_replica_port to a free port above 1023, such as 5434.
          - ok: "{{ stolon_direct_networks is sequence and stolon_direct_networks is not string and stolon_direct_networks is not mapping
                    and stolon_direct_networks | map('string') | reject('match', '[0-9]+([.][0-9]+){3}/[0-9]+$') | list == [] }}"
            advice: Give stolon_direct_networks as a list of IPv4 networks with their prefix lengths, such as [10.1.0.0/16].
          - ok: "{{ stolon_extra_hba is sequence and stolon_extra_hba is not string and stolon_extra_hba is not mapping }}"
            advice: Give stolon_extra_hba as a list of lines of pg_hba.conf.
          - ok: "{{ stolon_keeper_sections.values() | reject('mapping') | list == [] }}"
            advice: Indent the settings of a machine below its stolon_keeper, or remove that variable.
          - ok: "{{ stolon_spec is mapping }}"
            advice: Indent the fields of the specification below stolon_spec, or remove that variable.
          - ok: "{{ stolon_spec.maxStandbysPerSender | default(stolon_database_hosts | length) | int >= stolon_database_hosts | length - 1 }}"
            advice: Each database machine needs an instance, so raise maxStandbysPerSender in stolon_spec to {{ stolon_database_hosts | length - 1 }}.
          - ok: "{{ stolon_cluster_name is match('[A-Za-z0-9_.-]+$') }}"
            advice: Use only letters, digits, dots, hyphens and underscores in stolon_cluster_name.
          - ok: "{{ stolon_database is match('(?!pg_|(postgres|replication|superuser|pgbouncer|template[01])$)[A-Za-z_][A-Za-z0-9_-]{0,62}$') }}"
            advice: Set stolon_database to a name of letters, digits, hyphens and underscores that PostgreSQL and stolon don't use.
          - ok: "{{ [stolon_monitoring, stolon_pgbouncer, stolon_reboot, stolon_update_etcd] | map('lower')
                    | difference(['true', 'false', 'yes', 'no']) == [] }}"
            advice: Set stolon_monitoring, stolon_pgbouncer, stolon_reboot and stolon_update_etcd to true or false.
          - ok: "{{ stolon_pgbouncer_settings is mapping and stolon_pgbouncer_settings.values() | join is not search('\\x27') }}"
            advice: Indent PgBouncer's settings below stolon_pgbouncer_settings. Their values must have no single quotes.
          - ok: "{{ stolon_backup == {} or (stolon_backup is mapping and stolon_backup['repo1-path'] | default('') is match('/[A-Za-z0-9_./-]*$')) }}"
            advice: >-
              Indent pgBackRest's options below stolon_backup. They must include repo1-path, an absolute path without spaces.
              See doc/operations/pitr.md.
          - ok: "{{ stolon_backup == {} or stolon_spec.pgParameters | default({}, true) | select('in', ['archive_mode', 'archive_command']) | list == [] }}"
            advice: stolon_backup sets archive_mode and archive_command, so remove them from stolon_spec.
          - ok: "{{ stolon_backup_standby_option in ['true', 'y', 'prefer', 'false', 'n'] }}"
            advice: Set backup-standby in stolon_backup to true or false.
          - ok: "{{ stolon_backup_stanza is match('[A-Za-z0-9_.-]+$') }}"
            advice: Use only letters, digits, dots, hyphens and underscores in stolon_backup_stanza.
          - ok: >-
              {{ stolon_restore == {} or (stolon_restore is mapping and stolon_backup != {}
                 and stolon_restore | list | sort in [['stanza'], ['stanza', 'time']] and stolon_restore.stanza is match('[A-Za-z0-9_.-]+$')
                 and stolon_restore.time | default('0') is string and stolon_restore.time | default('0') is match('[0-9][0-9 T:.+Z-]*$')) }}
            advice: >-
              stolon_restore needs stolon_backup, and has the field stanza, and optionally a time in quotes, such as '2026-01-31 12:00+00'.

- name: Inspect each machine, and from the first one also those that --limit excludes
  ansible.builtin.command:
    cmd: sh
    stdin: "{{ lookup('file', 'inspect') }}"
  delegate_to: "{{ item }}"
  loop: "{{ [inventory_hostname] + (stolon_hosts | difference(ansible_play_hosts_all) if inventory_hostname == ansible_play_hosts[0] else []) }}"
  register: stolon_inspection
  ignore_unreachable: true
  ignore_errors: true
  any_errors_fatal: false
  no_log: true  # it prints the checksums of the passwords
  changed_when: false
  check_mode: false

- name: Evaluate the inspection
  run_once: true
  vars:
    stolon_results: "{{ ansible_play_hosts | map('extract', hostvars, ['stolon_inspection', 'results']) | flatten }}"
  block:
    - name: Record what the machines have
      ansible.builtin.set_fact:
        stolon_machines: "{{ dict(stolon_answers | map(attribute='item') | zip(stolon_answers | map(attribute='stdout') | map('from_yaml'))) }}"
      vars:
        stolon_answers: "{{ stolon_results | selectattr('stdout', 'defined') | selectattr('rc', 'eq', 0) | list }}"
      no_log: true

    - name: Record which machines have data
      ansible.builtin.set_fact:
        stolon_used_hosts: "{{ stolon_machines | dict2items | selectattr('value.used') | map(attribute='key') | list }}"

    - name: Require the machines that this run needs
      ansible.builtin.fail:
        msg: >-
          This run needs {{ stolon_absent | join(', ') }}.
          {{ 'Start each machine that does not answer, exclude it with --limit, or replace it in the inventory.' if stolon_used_hosts else
             'No machine that answers has data, and a cluster is created only if all machines answer and --limit excludes none.' }}
          {% for result in stolon_results if result.item not in stolon_machines %}
          {{ result.item }}: {{ result.msg }} {{ result.module_stderr | default(result.stderr) | default('') }}
          {% endfor %}
      when: stolon_absent | length > 0
      vars:
        stolon_needed: "{{ ansible_play_hosts_all + ([] if stolon_used_hosts else stolon_database_hosts + stolon_etcd_hosts) }}"
        stolon_absent: "{{ stolon_needed | difference(ansible_play_hosts_all | intersect(stolon_machines | list)) }}"

    - name: Choose the machine that runs stolonctl, and the version of PostgreSQL
      ansible.builtin.set_fact:
        stolon_admin_host: "{{ (stolon_used_hosts | select('in', ansible_play_hosts) | list + stolon_used_hosts + stolon_database_hosts) | first }}"
        # The first that is known: the inventory's, the data's, that of a keeper without data, the distribution's.
        stolon_version: >-
          {{ ([stolon_postgresql_version] + stolon_used | map(attribute='version') | list
              + stolon_used | map(attribute='keeper_version') | list
              + [stolon_debian_versions.get(stolon_releases.values() | first, '')]) | select | first | default('') }}
      vars:
        stolon_used: "{{ stolon_used_hosts | map('extract', stolon_machines) | list }}"

---
# These tasks change nothing. They judge what inspect.yml has found.
- name: Check the cluster
  run_once: true
  block:
    - name: Require the secrets of an existing cluster
      ansible.builtin.fail:
        msg: >-
          The machines already have data or credentials, but {{ stolon_path }} is missing or differs from theirs. Restore that directory,
          or set stolon_secrets_dir. See "If the playbook stops" in doc/getting-started/install.md.
      vars:
        stolon_path: "{{ stolon_secrets }}/{{ item }}"
        stolon_checksums: "{{ stolon_machines.values() | map(attribute='checksums') | map('dict2items') | flatten }}"
        stolon_installed: "{{ stolon_checksums | selectattr('key', 'eq', item) | map(attribute='value') | list }}"
      loop: "{{ stolon_shared_files.ca + ([] if stolon_store_endpoints else stolon_shared_files['store-ca']) }}"
      when:
        - stolon_cluster_exists or item | replace('.key', '.crt') in stolon_checksums | map(attribute='key')
        - not (stolon_path is file and stolon_installed is subset([lookup('file', stolon_path, rstrip=false) | hash('sha256')]))

    # Otherwise a wrong key would go unnoticed until the certificates are due.
    - name: Require the keys that belong to the authorities
      ansible.builtin.command:
        argv: [sh, "{{ role_path }}/files/check-keys", "{{ stolon_secrets }}"]
      delegate_to: localhost
      vars:
        ansible_become: false
      changed_when: false
      check_mode: false

    - name: Require the name and the version of an existing cluster
      ansible.builtin.fail:
        msg: >-
          {{ item }} has data of PostgreSQL '{{ stolon_machines[item].version }}', as keeper '{{ stolon_machines[item].uid }}' of the
          cluster '{{ stolon_machines[item].cluster }}'. Make stolon_postgresql_version, the machine's name in stolon_databases and
          stolon_cluster_name agree with that, or move the data away. To upgrade PostgreSQL, see doc/operations/major_upgrade.md.
      loop: "{{ stolon_used_hosts }}"
      when: >-
        stolon_machines[item].cluster != stolon_cluster_name or stolon_machines[item].uid != stolon_uids[item]
        or stolon_machines[item].version not in ['', stolon_version | string] or item not in stolon_database_hosts

    - name: Check that the machines fit each other and the inventory
      ansible.builtin.fail:
        msg: "{{ stolon_advice }}"
      when: stolon_advice != ''
      vars:
        stolon_excluded: "{{ stolon_used_hosts | difference(ansible_play_hosts_all) | map('extract', stolon_machines) | list }}"
        stolon_backup_checksum: "{{ lookup('template', 'pgbackrest.conf.j2').split('pg1-path=') | first | hash('sha256') }}"
        stolon_checks:
          - ok: "{{ stolon_releases.values() | unique | length == 1 }}"
            advice: >-
              The database machines run different releases: {{ stolon_releases }}. Their C libraries may sort text differently, which
              corrupts indexes. Install the same release on all of them.
          - ok: "{{ stolon_version | string is match('[0-9]+$') }}"
            advice: Set stolon_postgresql_version to a major version, such as 17. Only Debian 12 and 13 are tested, and have a default.
          - ok: "{{ not stolon_has_backups or stolon_excluded | rejectattr('backup_checksum', 'eq', stolon_backup_checksum) | list == [] }}"
            advice: All database machines must archive to the same repository, so don't use --limit when you set up or change the backups.
          - ok: "{{ stolon_excluded | rejectattr('keepalived_group', 'eq', stolon_keepalived_group if stolon_virtual_address else '') | list == []
                    or ansible_play_hosts_all | intersect(stolon_database_hosts) == [] }}"
            advice: >-
              All database machines must agree on who may hold the virtual address, so don't use --limit when you change
              stolon_virtual_address or the machines.
          - ok: "{{ stolon_has_backups or not stolon_makes_backups or stolon_spec.pgParameters.archive_mode | default('') in ['off', false] }}"
            advice: >-
              The cluster makes backups, but the inventory has no stolon_backup. Restore that variable or, to end the backups, set
              archive_mode to 'off' in the pgParameters of stolon_spec.

- name: Find the network of the virtual address
  ansible.builtin.command: ip -o route show match {{ stolon_virtual_address }} scope link
  register: stolon_client_network
  when: stolon_has_keepalived
  changed_when: false
  check_mode: false

- name: Check the machine
  ansible.builtin.fail:
    msg: "{{ stolon_advice }}"
  when: stolon_advice != ''
  vars:
    stolon_checks:
      - ok: "{{ query('fileglob', stolon_package_pattern | format('stolonctl')) | length == 1 }}"
        advice: Exactly one file must match {{ stolon_package_pattern | format('stolonctl') }}. Run ./build deb, or set stolon_bin_dir.
      - ok: "{{ not stolon_has_etcdctl or ['/etcd', '/etcdctl'] | map('regex_replace', '^', stolon_bin_dir | expanduser) | reject('file') | list == [] }}"
        advice: "{{ stolon_bin_dir }} lacks etcd or etcdctl. Run ./build deb."
      - ok: "{{ stolon_stopped_units == [] }}"
        advice: >-
          {{ stolon_stopped_units | join(' and ') }} was stopped on this machine, and the playbook doesn't undo that. Run
          'systemctl enable --now {{ stolon_stopped_units | join(' ') }}' there, or exclude the machine with --limit.
      - ok: >-
          {{ not (stolon_is_database or stolon_is_etcd or stolon_monitoring | bool)
             or stolon_addresses[inventory_hostname] in stolon_machine.addresses.split() }}
        advice: >-
          This machine can't listen on {{ stolon_addresses[inventory_hostname] }}. Set its stolon_address to one of its own
          IPv4 addresses: {{ stolon_machine.addresses }}
      - ok: "{{ not stolon_has_keepalived or stolon_client_network.stdout != '' }}"
        advice: This machine is in no network that has {{ stolon_virtual_address }}, so it can't hold that stolon_virtual_address.
      - ok: "{{ not (stolon_is_database and stolon_is_new and stolon_machine.other_postgresql) }}"
        advice: There is data in /var/lib/postgresql. Take it over (doc/getting-started/initialization.md), or stop that server and move it away.
      - ok: "{{ not (stolon_has_pgbouncer and 'pgbouncer' in stolon_machine.services) }}"
        advice: This machine has another PgBouncer. Run 'systemctl disable --now pgbouncer' there, or remove stolon_pgbouncer.
      - ok: "{{ not (stolon_is_etcd and stolon_machine.other_etcd) }}"
        advice: This machine has another etcd. To use it, remove the group stolon_etcd and set stolon_store_endpoints.
      - ok: "{{ not stolon_is_etcd or stolon_machine.etcd_address in ['', stolon_addresses[inventory_hostname]] }}"
        advice: >-
          This member of etcd has the address {{ stolon_machine.etcd_address }}, and the playbook can't change that.
          Set its stolon_address to it, or {{ 'see "Replace a machine" in doc/operations/runbook.md.' if stolon_used_hosts else
          'start again: on each member, run "systemctl disable --now etcd" and move /var/lib/etcd away.' }}
      - ok: "{{ not (stolon_is_database and stolon_is_new and stolon_replica_port == '' and stolon_replica_ports) }}"
        advice: >-
          Other machines have the read-only port {{ stolon_replica_ports | join(', ') }}, which this one would lack. Set
          stolon_replica_port to it, or to 0 if new machines need none.
    stolon_replica_ports: "{{ stolon_used_hosts | map('extract', stolon_machines, 'replica_port') | select | unique | list }}"

# Comparing each file on the machine would take much longer.
- name: Find the packages and the settings that differ from the inventory
  ansible.builtin.set_fact:
    stolon_changed_packages: >-
      {{ stolon_packages | zip(stolon_installed_packages) | rejectattr('1', 'in', stolon_package_checksums) | map('first') | list }}
    stolon_outdated_settings: >-
      {{ stolon_own_settings_files | zip(stolon_wanted_settings) | reject('in', stolon_machine.checksums.items() | list) | map('first') | list }}
  vars:
    stolon_installed_packages: >-
      {{ stolon_packages | map('regex_replace', '$', '.deb') | map('extract', stolon_machine.checksums) | map('default', 'none') | list }}
    stolon_wanted_settings: "{{ query('template', *stolon_own_settings_files | map('regex_replace', '$', '.j2')) | map('hash', 'sha256') | list }}"

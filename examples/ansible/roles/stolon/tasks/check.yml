---
# These tasks change nothing. They consider every machine of the inventory, also under --limit.
- name: Check the cluster
  run_once: true
  block:
    - name: Derive the addresses and the keepers' uids
      ansible.builtin.set_fact:
        stolon_addresses: "{{ stolon_addresses | default({}) | combine({item: stolon_item_address}) }}"
        stolon_uids: "{{ stolon_uids | default({}) | combine({item: item | lower | regex_replace('[^a-z0-9]', '_')}) }}"
      vars:
        stolon_item_address: "{{ hostvars[item].stolon_address | default(hostvars[item].ansible_host) | default(item) }}"
      loop: "{{ stolon_hosts }}"

    - name: Check the inventory
      ansible.builtin.assert:
        that: item.ok
        fail_msg: "{{ item.advice }}"
        quiet: true
      loop_control:
        label: "{{ item.name }}"
      loop:
        - name: machines
          ok: "{{ stolon_database_hosts | length >= 2 }}"
          advice: Synchronous replication needs two machines in stolon_databases, and three to survive a failure.
        - name: addresses
          ok: "{{ stolon_addresses.values() | select('match', '[0-9]+([.][0-9]+){3}$') | unique | length == stolon_hosts | length }}"
          advice: Set ansible_host or stolon_address to each machine's own IPv4 address. They are {{ stolon_addresses }}.
        - name: uids
          ok: "{{ stolon_uids.values() | unique | length == stolon_hosts | length }}"
          advice: Two machines would get the same uid, so rename one. The uids are {{ stolon_uids }}.
        - name: store
          ok: "{{ (stolon_etcd_hosts == []) != (stolon_store_endpoints == '') and (stolon_etcd_hosts == [] or not stolon_store_tls_dir) }}"
          advice: Either list machines in stolon_etcd, or describe an existing etcd with stolon_store_endpoints and stolon_store_tls_dir.
        - name: stolon_store_endpoints
          ok: "{{ stolon_store_endpoints is string and ' ' not in stolon_store_endpoints }}"
          advice: Give stolon_store_endpoints as one string, with commas and no spaces between the URLs.
        - name: stolon_dns_names
          ok: "{{ stolon_dns_names is sequence and stolon_dns_names is not string }}"
          advice: Give stolon_dns_names as a list, such as [db.example.com].
        - name: stolon_spec
          ok: "{{ stolon_spec is mapping }}"
          advice: Indent the fields of the specification below stolon_spec, or remove that variable.
        - name: stolon_cluster_name
          ok: "{{ stolon_cluster_name is match('[A-Za-z0-9_.-]+$') }}"
          advice: Use only letters, digits, dots, hyphens and underscores in stolon_cluster_name.
        - name: stolon_database
          ok: "{{ stolon_database is match('(?!pg_|(postgres|replication|superuser|template[01])$)[A-Za-z_][A-Za-z0-9_-]{0,62}$') }}"
          advice: Set stolon_database to a name of letters, digits, hyphens and underscores that PostgreSQL and stolon don't use.

    - name: Inspect every machine of the inventory
      ansible.builtin.command:
        cmd: sh
        stdin: "{{ lookup('file', 'inspect') }}"
      delegate_to: "{{ item }}"
      loop: "{{ stolon_hosts }}"
      register: stolon_inspection
      ignore_unreachable: true
      ignore_errors: true
      any_errors_fatal: false
      no_log: true  # it prints the checksums of the passwords
      changed_when: false
      check_mode: false

    - name: Record what the machines have
      ansible.builtin.set_fact:
        stolon_machines: "{{ dict(stolon_answers | map(attribute='item') | zip(stolon_answers | map(attribute='stdout') | map('from_yaml'))) }}"
      vars:
        stolon_answers: "{{ stolon_inspection.results | selectattr('stdout', 'defined') | selectattr('rc', 'eq', 0) | list }}"
      no_log: true

    - name: Require the machines that this run needs
      ansible.builtin.assert:
        that: not stolon_absent
        fail_msg: >-
          This run needs {{ stolon_absent | join(', ') }}.
          {{ 'Start each machine that does not answer, or exclude it with --limit.' if stolon_used_hosts else
             'No machine that answers has data, and a cluster is created only if all machines answer and --limit excludes none.' }}
          {% for result in stolon_inspection.results if result.item not in stolon_machines %}
          {{ result.item }}: {{ result.msg }} {{ result.module_stderr | default(result.stderr) | default('') }}
          {% endfor %}
        quiet: true
      vars:
        stolon_needed: "{{ ansible_play_hosts_all + ([] if stolon_used_hosts else stolon_database_hosts + stolon_etcd_hosts) }}"
        stolon_absent: "{{ stolon_needed | difference(ansible_play_hosts_all | intersect(stolon_machines | list)) }}"

    - name: Require the secrets of an existing cluster
      ansible.builtin.assert:
        that: stolon_path is file and stolon_installed is subset([lookup('file', stolon_path, rstrip=false) | hash('sha256')])
        fail_msg: >-
          The machines already have data or credentials, but {{ stolon_path }} is missing or differs from theirs. Restore that directory,
          or set stolon_secrets_dir. See "If the playbook stops" in examples/ansible/README.md.
        quiet: true
      vars:
        stolon_path: "{{ stolon_secrets }}/{{ item }}"
        stolon_checksums: "{{ stolon_machines.values() | map(attribute='checksums') | map('dict2items') | flatten }}"
        stolon_installed: "{{ stolon_checksums | selectattr('key', 'eq', item) | map(attribute='value') | list }}"
      loop: "{{ stolon_shared_files.ca + ([] if stolon_store_endpoints else stolon_shared_files['store-ca']) }}"
      when: stolon_used_hosts or item | replace('.key', '.crt') in stolon_checksums | map(attribute='key')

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
      ansible.builtin.assert:
        that:
          - stolon_machines[item].cluster == stolon_cluster_name
          - stolon_machines[item].uid == stolon_uids[item]
          - stolon_machines[item].version in ['', stolon_postgresql_version | string]
          - item in stolon_database_hosts
        fail_msg: >-
          {{ item }} has data of PostgreSQL '{{ stolon_machines[item].version }}', as keeper '{{ stolon_machines[item].uid }}' of the
          cluster '{{ stolon_machines[item].cluster }}'. Make stolon_postgresql_version, the machine's name in stolon_databases and
          stolon_cluster_name agree with that, or move the data away. To upgrade PostgreSQL, see doc/operations/major_upgrade.md.
        quiet: true
      loop: "{{ stolon_used_hosts }}"

    - name: Choose the machine that runs stolonctl
      ansible.builtin.set_fact:
        stolon_admin_host: "{{ (stolon_used_hosts | select('in', ansible_play_hosts) | list + stolon_used_hosts + stolon_database_hosts) | first }}"

- name: Check the machine
  ansible.builtin.assert:
    that: item.ok
    fail_msg: "{{ item.advice }}"
    quiet: true
  loop_control:
    label: "{{ item.name }}"
  loop:
    - name: packages
      ok: "{{ query('fileglob', stolon_package_pattern | format('stolonctl')) | length == 1 }}"
      advice: Exactly one file must match {{ stolon_package_pattern | format('stolonctl') }}. Run ./build deb, or set stolon_bin_dir.
    - name: etcd's programs
      ok: "{{ not stolon_has_etcdctl or ['/etcd', '/etcdctl'] | map('regex_replace', '^', stolon_bin_dir | expanduser) | reject('file') | list == [] }}"
      advice: Put etcd and etcdctl into {{ stolon_bin_dir }}, as "With Ansible" in doc/getting-started/install.md describes.
    - name: address
      ok: "{{ not (stolon_is_database or stolon_is_etcd) or stolon_addresses[inventory_hostname] in stolon_machine.addresses.split() }}"
      advice: >-
        This machine can't listen on {{ stolon_addresses[inventory_hostname] }}. Set its stolon_address to one of its own
        IPv4 addresses: {{ stolon_machine.addresses }}
    - name: no other PostgreSQL
      ok: "{{ not (stolon_is_database and stolon_is_new and stolon_machine.other_postgresql) }}"
      advice: There is data in /var/lib/postgresql. Take it over (doc/getting-started/initialization.md), or stop that server and move it away.
    - name: no other etcd
      ok: "{{ not (stolon_is_etcd and stolon_machine.other_etcd) }}"
      advice: This machine has another etcd. To use it, remove the group stolon_etcd and set stolon_store_endpoints.
    - name: etcd's address
      ok: "{{ not stolon_is_etcd or stolon_machine.etcd_address in ['', stolon_addresses[inventory_hostname]] }}"
      advice: >-
        This member of etcd has the address {{ stolon_machine.etcd_address }}, and the playbook can't change that.
        Set its stolon_address to it, or {{ 'see "Replace a machine" in doc/operations/runbook.md.' if stolon_used_hosts else
        'start again: on each member, run "systemctl disable --now etcd" and move /var/lib/etcd away.' }}
    - name: etcd's members
      ok: "{{ not stolon_is_etcd or not stolon_used_hosts or stolon_machine.etcd_member }}"
      advice: >-
        This machine has no data of etcd, and the playbook changes no members. Remove it from stolon_etcd, or see "Replace a machine"
        and "Restore the cluster data" in doc/operations/runbook.md.

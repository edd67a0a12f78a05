---
- name: Create the password with which PgBouncer looks up the roles
  ansible.builtin.command:
    argv: [sh, "{{ role_path }}/files/create-secret", "{{ stolon_secrets }}/pgbouncer.password"]
    creates: "{{ stolon_secrets }}/pgbouncer.password"
  delegate_to: localhost
  run_once: true
  vars:
    ansible_become: false

- name: Install that password
  ansible.builtin.copy:
    src: "{{ stolon_source }}"
    dest: /etc/stolon/pgbouncer.password
    owner: root
    group: stolon-proxy
    mode: "0640"
  vars:
    stolon_source: "{{ stolon_secrets }}/pgbouncer.password"
  when:
    - stolon_has_pgbouncer and stolon_source is file
    - stolon_machine.checksums.get('pgbouncer.password') != lookup('file', stolon_source, rstrip=false) | hash('sha256')
  no_log: true
  diff: false

- name: Find the master
  ansible.builtin.import_tasks: find_master.yml

- name: Provide the role with which PgBouncer looks up the others
  run_once: true
  when: not ansible_check_mode
  block:
    - name: Try to log in as that role
      ansible.builtin.shell:
        cmd: |
          . /usr/share/stolon/superuser.env
          PGPASSWORD=$(cat /etc/stolon/pgbouncer.password) psql -Xw -U stolon_pgbouncer -d postgres -c 'select from stolon_pgbouncer.verifiers()'
      delegate_to: "{{ stolon_master_host }}"
      register: stolon_lookup
      failed_when: false
      changed_when: false

    # The script requires a login by password, which the superuser has only at the master's socket.
    - name: Create that role
      ansible.builtin.shell:
        cmd: PGPASSWORD=$(cat /etc/stolon/superuser.password) setsid --wait /usr/share/stolon/pgbouncer-role.sh /etc/stolon/pgbouncer.password
      environment: {PGHOST: /run/postgresql, PGPORT: "5433", PGUSER: postgres, PGDATABASE: postgres}
      delegate_to: "{{ stolon_master_host }}"
      when: stolon_lookup.rc != 0
      changed_when: true

- name: Start PgBouncer
  ansible.builtin.systemd:
    name: stolon-pgbouncer
    state: started
    enabled: true
  when: stolon_has_pgbouncer and 'stolon-pgbouncer' not in stolon_machine.services

- name: Wait until PgBouncer has looked up the roles
  ansible.builtin.wait_for:
    path: /run/stolon-pgbouncer/ready
    timeout: "{{ stolon_timeout }}"
    msg: PgBouncer is not ready. See 'journalctl -u stolon-pgbouncer' on this machine.
  when: stolon_has_pgbouncer and not ansible_check_mode

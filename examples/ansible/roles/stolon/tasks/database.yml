---
- name: Provide the role and the database
  run_once: true
  delegate_to: "{{ stolon_admin_host }}"
  vars:
    stolon_psql: stolon-psql -X -At -v ON_ERROR_STOP=1
  environment:
    PGOPTIONS: -c search_path=pg_catalog -c role=none
    PGCONNECT_TIMEOUT: "35"
  block:
    - name: Look for the role and the database
      ansible.builtin.command:
        cmd: "{{ stolon_psql }}"
        stdin: |
          select 'role' from pg_roles where rolname = '{{ stolon_database }}';
          select 'database' from pg_database where datname = '{{ stolon_database }}';
      register: stolon_existing
      changed_when: false
      check_mode: false

    - name: Create the password of a new role
      ansible.builtin.command:
        argv: [sh, "{{ role_path }}/files/create-secret", "{{ stolon_password_file }}"]
        creates: "{{ stolon_password_file }}"
      delegate_to: localhost
      vars:
        ansible_become: false
      when: "'role' not in stolon_existing.stdout_lines"

    # \password sends only a hash, so the server can't log the password. Without a terminal it reads standard input.
    - name: Create the role
      ansible.builtin.command:
        cmd: >-
          setsid --wait {{ stolon_psql }} --single-transaction
          -c 'create role "{{ stolon_database }}" login' -c '\password "{{ stolon_database }}"'
        stdin: |
          {{ lookup('file', stolon_password_file) }}
          {{ lookup('file', stolon_password_file) }}
      when: "'role' not in stolon_existing.stdout_lines and not ansible_check_mode"
      changed_when: true
      no_log: true

    - name: Create the database
      ansible.builtin.command:
        cmd: "{{ stolon_psql }}"
        stdin: create database "{{ stolon_database }}" owner "{{ stolon_database }}"
      when: "'database' not in stolon_existing.stdout_lines"
      changed_when: true

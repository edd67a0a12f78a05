---
# These tasks need the updated packages and settings of all machines. Run them in a play after update.yml.
- name: Leave out a machine that check mode has not installed
  ansible.builtin.meta: end_host
  when: stolon_is_only_planned

- name: Provide the application's database
  ansible.builtin.import_tasks: database.yml

- name: Provide PgBouncer
  ansible.builtin.include_tasks: pgbouncer.yml
  when: stolon_pgbouncer | bool

- name: Provide the virtual address
  ansible.builtin.include_tasks: keepalived.yml
  when: stolon_virtual_address != ''

- name: Record the services
  ansible.builtin.import_tasks: record_services.yml
  vars:
    stolon_started_units: "{{ stolon_wanted_units }}"
  when: stolon_optional_units | length > 0

- name: Stop a PgBouncer or a keepalived that is no longer wanted
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: stopped
    enabled: false
  loop: "{{ ['stolon-pgbouncer', 'stolon-keepalived'] | intersect(stolon_machine.services) | difference(stolon_optional_units) }}"

- name: Schedule the backups
  ansible.builtin.include_tasks: backup_schedule.yml
  when: stolon_has_backups or stolon_backup_units | intersect(stolon_machine.services) | length > 0

- name: Write the targets for Prometheus
  ansible.builtin.template:
    src: prometheus-targets.yml.j2
    dest: "{{ inventory_dir }}/prometheus-targets.yml"
    mode: "0644"
  delegate_to: localhost
  run_once: true
  vars:
    ansible_become: false
  when: stolon_monitoring | bool

- name: Require a healthy cluster at the end
  ansible.builtin.import_tasks: require_health.yml

- name: Report the result
  run_once: true
  delegate_to: "{{ stolon_admin_host }}"
  block:
    - name: Run stolonctl doctor
      ansible.builtin.command: "{{ stolon_ctl }} doctor"
      register: stolon_doctor
      failed_when: false
      changed_when: false
      check_mode: false

    - name: Print its findings
      ansible.builtin.debug:
        msg: "{{ stolon_doctor.stdout_lines + stolon_doctor.stderr_lines }}"

    - name: Fail if a finding is critical
      ansible.builtin.fail:
        msg: The cluster has a critical problem. Resolve the findings above, and run the playbook again.
      when: stolon_doctor.rc > 1

    - name: Try the application's password, which may have been changed since
      ansible.builtin.shell:
        cmd: >-
          . /usr/share/stolon/superuser.env && read -r PGPASSWORD && export PGPASSWORD &&
          PGSSLCERT=/dev/null/none PGCONNECT_TIMEOUT=35 psql -Xw -U {{ stolon_database }} -d {{ stolon_database }} -c ''
        stdin: "{{ lookup('file', stolon_password_file) }}"
      when: stolon_password_file is file
      register: stolon_login
      failed_when: false
      changed_when: false
      check_mode: false
      no_log: true

    - name: Print the connection string
      ansible.builtin.debug:
        msg:
          - "postgresql://{{ stolon_database }}@{{ stolon_proxy_list }}/{{ stolon_database }}?sslmode=verify-full\
            &sslrootcert={{ stolon_secrets | urlencode }}/ca.crt\
            &connect_timeout=35&tcp_user_timeout=3000&keepalives_idle=2&keepalives_interval=1"
          - >-
            {{ 'The password is in' if stolon_login.rc | default(1) == 0 else 'The role has kept its password, which is not in'
            if 'password' in stolon_login.stderr | default('password') else 'A login has failed for another reason than the password in' }}
            {{ stolon_password_file }}{{ '. For PgBouncer, add &port=6432.' if stolon_pgbouncer | bool else '' }}
      vars:
        stolon_proxy_list: "{{ stolon_virtual_address or stolon_database_hosts | map('extract', stolon_addresses) | join(',') }}"

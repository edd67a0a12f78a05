---
- name: Initialise the cluster
  ansible.builtin.command:
    cmd: "{{ stolon_ctl }} init --yes --if-not-exists --file -"
    stdin: "{{ stolon_initial_spec | combine(stolon_standby_limit, stolon_restore_spec if stolon_restore else stolon_new_spec, recursive=true) | to_json }}"
  when: stolon_store_is_empty and inventory_hostname == stolon_admin_host
  changed_when: true

- name: Admit the standbys of new machines
  ansible.builtin.command:
    cmd: "{{ stolon_ctl }} update --no-wait --patch --file -"
    stdin: "{{ stolon_standby_limit | to_json }}"
  when: stolon_standby_limit | length > 0 and stolon_is_database and stolon_is_new and stolon_cluster_exists
  throttle: 1
  changed_when: true

- name: Start the services that the machine lacks
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: started
    enabled: true
    no_block: true
  loop: "{{ stolon_services | reject('in', stolon_machine.services) | list }}"

- name: Record the services
  ansible.builtin.import_tasks: record_services.yml
  vars:
    stolon_started_units: "{{ stolon_units }}"

- name: Wait for the services of a new machine
  ansible.builtin.script: await-services {{ stolon_timeout }} {{ stolon_services | join(' ') }}
  when: stolon_is_new
  changed_when: false

- name: Wait for a new cluster
  ansible.builtin.include_tasks: require_health.yml
  when: not stolon_cluster_exists

- name: Create the stanza before archiving begins
  ansible.builtin.include_tasks: backup_stanza.yml
  when: stolon_manages_backups and not ansible_check_mode

- name: Apply the specification
  delegate_to: "{{ stolon_admin_host }}"
  run_once: true
  block:
    - name: Read the specification
      ansible.builtin.command: "{{ stolon_ctl }} spec"
      register: stolon_old_spec
      changed_when: false
      check_mode: false
      no_log: true  # the specification may contain passwords

    - name: Update the specification
      ansible.builtin.command:
        cmd: "{{ stolon_ctl }} update --strict --patch --file - {{ '--dry-run' if ansible_check_mode else '' }}"
        stdin: "{{ stolon_spec_patch | to_json }}"
      register: stolon_update
      changed_when: false
      failed_when: false
      check_mode: false
      no_log: true

    - name: Require that the specification is accepted
      ansible.builtin.fail:
        msg: "Check stolon_spec, and run the playbook again. stolonctl says: {{ stolon_update.stderr }}"
      when: stolon_update.rc != 0

    - name: Print the fields that would change, without their values, which may be secret
      ansible.builtin.debug:
        msg: "{{ stolon_fields | map('split', ':') | map('first') | list + stolon_notes + stolon_update.stderr_lines }}"
      vars:
        stolon_fields: "{{ stolon_update.stdout_lines | select('match', '[-+] ') | list }}"
        stolon_notes: "{{ stolon_update.stdout_lines | reject('match', '[-+] ') | list }}"
      when: ansible_check_mode

    - name: Record whether the specification has changed
      ansible.builtin.command: "{{ stolon_ctl }} spec"
      register: stolon_spec_change
      changed_when: stolon_spec_change.stdout != stolon_old_spec.stdout
      check_mode: false
      no_log: true

    # Any other pending restart may be due to a change by hand, for which the administrator has chosen another time.
    - name: Restart the instances in turn, if the change or the first backup requires it
      ansible.builtin.command: >-
        {{ stolon_ctl }} restart --pending --yes --timeout {{ stolon_timeout }}s
        {{ '--in-place' if (stolon_spec_change.stdout | from_json).role | default('') == 'standby' else '' }}
      when: stolon_spec_change is changed or stolon_needs_first_backup
      changed_when: true

- name: Copy the cluster data, unless the machine has a copy with this specification
  ansible.builtin.command:
    cmd: /etc/cron.daily/stolon-clusterdata
    removes: /etc/cron.daily/stolon-clusterdata
    creates: "{{ omit if stolon_is_new or stolon_spec_change is changed else '/var/backups/stolon/clusterdata-*.json' }}"
  when: stolon_is_database

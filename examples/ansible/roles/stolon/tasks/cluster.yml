---
- name: Start the services that machines lack
  ansible.builtin.include_tasks: start.yml
  when: stolon_services is not subset(stolon_machine.services) or stolon_is_new or not stolon_cluster_exists

- name: Record the services
  ansible.builtin.import_tasks: record_services.yml
  vars:
    stolon_started_units: "{{ stolon_units }}"

- name: Wait for the services of a new machine
  ansible.builtin.import_tasks: await_services.yml
  when: stolon_is_new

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

# After the loss of etcd's data, an older copy would bring back the former specification or the former keepers.
- name: Copy the cluster data, unless the machine has a current copy
  ansible.builtin.command:
    cmd: /etc/cron.daily/stolon-clusterdata
    removes: /etc/cron.daily/stolon-clusterdata
  when:
    - stolon_is_database
    - >-
      not stolon_machine.has_cluster_data or stolon_spec_change is changed or stolon_remove | length > 0
      or stolon_answering_hosts is not subset(stolon_used_hosts)

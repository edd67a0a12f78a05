---
- name: Initialise the cluster
  ansible.builtin.command:
    cmd: "{{ stolon_ctl }} init --yes --if-not-exists --file -"
    stdin: "{{ stolon_initial_spec | to_json }}"
  when: stolon_store.rc != 0 and inventory_hostname == stolon_admin_host
  changed_when: true

- name: Start the services
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: started
    enabled: true
    no_block: true
  loop: "{{ stolon_services }}"

- name: Wait for the services of a new machine
  ansible.builtin.script: await-services {{ stolon_timeout }} {{ stolon_services | join(' ') }}
  when: stolon_is_new
  changed_when: false

- name: Apply the specification
  delegate_to: "{{ stolon_admin_host }}"
  run_once: true
  when: not ansible_check_mode
  block:
    - name: Wait for a new cluster
      ansible.builtin.command: "{{ stolon_ctl }} wait --timeout {{ stolon_timeout }}s"
      when: not stolon_used_hosts
      changed_when: false

    - name: Update the specification
      ansible.builtin.command:
        cmd: "{{ stolon_ctl }} update --strict --patch --file -"
        stdin: "{{ stolon_spec_patch | to_json }}"
      register: stolon_update
      changed_when: "'changed the cluster spec' in stolon_update.stderr"
      failed_when: false
      no_log: true  # the specification may contain passwords

    - name: Require that the specification is accepted
      ansible.builtin.assert:
        that: stolon_update.rc == 0
        fail_msg: "Check stolon_spec, and run the playbook again. stolonctl says: {{ stolon_update.stderr }}"
        quiet: true

    - name: Restart the instances in turn, if the change requires it
      ansible.builtin.command: "{{ stolon_ctl }} restart --pending --yes --timeout {{ stolon_timeout }}s"
      when:
        - stolon_update is changed
        - "'restart --pending' in stolon_update.stderr"
      changed_when: true

- name: Copy the cluster data, unless the machine has a copy with this specification
  ansible.builtin.command:
    cmd: /etc/cron.daily/stolon-clusterdata
    removes: /etc/cron.daily/stolon-clusterdata
    creates: "{{ omit if stolon_is_new or stolon_update is changed else '/var/backups/stolon/clusterdata-*.json' }}"
  when: stolon_is_database

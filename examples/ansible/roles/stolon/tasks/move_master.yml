---
- name: Find the master
  ansible.builtin.import_tasks: find_master.yml

- name: Move the master if it is on this machine
  when: inventory_hostname == stolon_master_host
  block:
    - name: Switch over
      ansible.builtin.command: "{{ stolon_ctl }} switchover --yes --discard-unreplicated={{ stolon_discard_unreplicated | bool }}"
      when: not stolon_is_standby_cluster
      changed_when: true

    # A standby cluster has no switchover, and no commits of its own that a failover could lose.
    - name: Fail over a standby cluster
      ansible.builtin.command: "{{ stolon_ctl }} failkeeper {{ stolon_uids[inventory_hostname] }}"
      when: stolon_is_standby_cluster
      changed_when: true

    - name: Wait for the standby cluster's next master
      ansible.builtin.command: "{{ stolon_ctl }} status --format json-v2"
      register: stolon_next_status
      until: (stolon_next_status.stdout | default('{}', true) | from_json).master | default('') not in ['', stolon_uids[inventory_hostname]]
      retries: "{{ stolon_timeout }}"
      delay: 1
      when: stolon_is_standby_cluster
      changed_when: false

    - name: Require a healthy cluster after the change of master
      ansible.builtin.import_tasks: require_health.yml

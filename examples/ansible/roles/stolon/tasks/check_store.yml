---
- name: Check the store
  run_once: true
  delegate_to: "{{ stolon_admin_host }}"
  block:
    # The status is an empty object if the store answers and has no cluster.
    - name: Ask the store for the cluster
      ansible.builtin.command: "{{ stolon_ctl }} status --format json"
      register: stolon_store
      failed_when: false
      changed_when: false
      check_mode: false

    - name: Require an answer of the store
      ansible.builtin.fail:
        msg: "Check etcd at {{ stolon_endpoints }}. stolonctl says: {{ stolon_store.stderr }}"
      when: stolon_store.rc != 0

    - name: Refuse to initialise machines that have data
      ansible.builtin.fail:
        msg: >-
          The store at {{ stolon_endpoints }} has no cluster '{{ stolon_cluster_name }}', but there is data or a keeper on
          {{ stolon_used_hosts | join(', ') }}. If it is the right store, follow "Restore the cluster data" in doc/operations/runbook.md.
      when: stolon_store_is_empty and stolon_cluster_exists

    - name: Read the cluster data
      ansible.builtin.command: "{{ stolon_ctl }} clusterdata read"
      register: stolon_cluster_data
      when: not stolon_store_is_empty
      changed_when: false
      check_mode: false
      no_log: true  # the specification may contain passwords

    - name: Refuse a cluster of other machines
      ansible.builtin.fail:
        msg: >-
          The store has a cluster '{{ stolon_cluster_name }}' on {{ stolon_instances | join(', ') }}, but no machine of the inventory
          has its data. Add those machines and mount their disks or, for a new cluster, choose another stolon_cluster_name.
      vars:
        stolon_instances: >-
          {{ (stolon_stored.dbs | default({}, true)).values()
             | map(attribute='status.listenAddress', default='') | select | list }}
      when:
        - not stolon_store_is_empty
        - stolon_instances | length > 0
        - stolon_instances | intersect(stolon_used_hosts | map('extract', stolon_addresses) | list) | length == 0

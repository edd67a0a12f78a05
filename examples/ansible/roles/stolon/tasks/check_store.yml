---
- name: Check the store
  run_once: true
  block:
    - name: Read the cluster data
      ansible.builtin.command: "{{ stolon_ctl }} clusterdata read"
      delegate_to: "{{ stolon_admin_host }}"
      register: stolon_store
      failed_when: false
      changed_when: false
      check_mode: false
      no_log: true  # the specification may contain passwords

    - name: Require an answer of the store
      ansible.builtin.assert:
        that: stolon_store.rc == 0 or stolon_store.stderr is search('nil cluster data|no cluster clusterdata')
        fail_msg: "Check etcd at {{ stolon_endpoints }}. stolonctl says: {{ stolon_store.stderr }}"
        quiet: true

    - name: Refuse to initialise machines that have data
      ansible.builtin.assert:
        that: stolon_store.rc == 0 or not stolon_used_hosts
        fail_msg: >-
          The store at {{ stolon_endpoints }} has no cluster '{{ stolon_cluster_name }}', but there is data or a keeper on
          {{ stolon_used_hosts | join(', ') }}. If it is the right store, follow "Restore the cluster data" in doc/operations/runbook.md.
        quiet: true

    - name: Refuse a cluster of other machines
      ansible.builtin.assert:
        that: not stolon_instances or stolon_instances | intersect(stolon_used_hosts | map('extract', stolon_addresses) | list)
        fail_msg: >-
          The store has a cluster '{{ stolon_cluster_name }}' on {{ stolon_instances | join(', ') }}, but no machine of the inventory
          has its data. Add those machines and mount their disks or, for a new cluster, choose another stolon_cluster_name.
        quiet: true
      vars:
        stolon_instances: >-
          {{ ((stolon_store.stdout | from_json).dbs | default({}, true)).values()
             | map(attribute='status.listenAddress', default='') | select | list }}
      when: stolon_store.rc == 0

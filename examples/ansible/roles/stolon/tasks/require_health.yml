---
- name: Require a healthy cluster
  delegate_to: "{{ stolon_admin_host }}"
  run_once: true
  check_mode: false
  block:
    - name: Wait until the cluster is healthy
      ansible.builtin.command: "{{ stolon_ctl }} wait --timeout {{ stolon_timeout }}s"
      register: stolon_health
      failed_when: false
      changed_when: false

    - name: Print the status of a cluster that is not healthy
      ansible.builtin.debug:
        msg: "{{ stolon_health.stderr_lines }}"
      when: stolon_health.rc != 0

    - name: Stop unless the cluster is healthy
      ansible.builtin.fail:
        msg: The cluster is not healthy. Resolve the problems in the status above, and run the playbook again.
      when: stolon_health.rc != 0

    # The status reports a missing member only when the daemons have noticed it.
    - name: Ask every member of etcd
      ansible.builtin.command: etcdctl endpoint health
      environment: "{{ stolon_etcdctl_environment }}"
      register: stolon_members
      when: not stolon_store_endpoints
      failed_when: false
      changed_when: false

    - name: Stop unless all members of etcd are healthy
      ansible.builtin.fail:
        msg: "A member of etcd is not healthy. Start it, and run the playbook again. {{ stolon_members.stderr_lines | reject('match', '[{]') | join(' ') }}"
      when: stolon_members.rc | default(0) != 0

---
- name: Require a healthy cluster
  delegate_to: "{{ stolon_admin_host }}"
  run_once: true
  check_mode: false
  block:
    # The status reports a missing member of etcd only when the daemons have noticed it.
    - name: Wait until the cluster is healthy, and ask every member of etcd  # noqa: command-instead-of-shell
      ansible.builtin.shell: >-
        {{ stolon_ctl | trim }} wait --timeout {{ stolon_timeout }}s
        {{ '' if stolon_store_endpoints else '&& etcdctl endpoint health' }}
      environment: "{{ stolon_etcdctl_environment }}"
      register: stolon_health
      failed_when: false
      changed_when: false

    - name: Print the status of a cluster that is not healthy
      ansible.builtin.debug:
        msg: "{{ stolon_health.stderr_lines | reject('match', '[{]') | list }}"
      when: stolon_health.rc != 0

    - name: Stop unless the cluster is healthy
      ansible.builtin.fail:
        msg: The cluster is not healthy. Resolve the problems in the status above, and run the playbook again.
      when: stolon_health.rc != 0

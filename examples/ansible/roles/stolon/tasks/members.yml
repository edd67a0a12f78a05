---
# Makes the keepers in the store, and the members of etcd, those of the inventory. Each step depends only on the present
# state, so a repeated run completes an interrupted one.
- name: Compare the cluster's machines with the inventory
  run_once: true
  delegate_to: "{{ stolon_admin_host }}"
  block:
    - name: List the members of etcd
      ansible.builtin.command: etcdctl member list --write-out json
      environment: "{{ stolon_etcdctl_environment }}"
      register: stolon_member_list
      when: not stolon_store_endpoints
      changed_when: false
      check_mode: false

    - name: Find the keepers and members that leave or join
      ansible.builtin.set_fact:
        stolon_changes: "{{ lookup('template', 'changes.yml.j2') | from_yaml }}"

- name: Remove and add machines
  ansible.builtin.include_tasks: members_change.yml
  when: stolon_changes.values() | select | list | length > 0 or stolon_remove | length > 0

- name: Record the members with which etcd would start after the loss of its data
  ansible.builtin.command:
    cmd: "{{ stolon_etcd_member }} configure {{ stolon_initial_cluster }}"
    stdin: "{{ lookup('file', 'etcd-member') }}"
  environment: "{{ stolon_etcdctl_environment }}"
  when:
    - stolon_is_etcd
    - stolon_lacks_etcd or stolon_machine.etcd_notifies or stolon_machine.etcd_initial_cluster != stolon_initial_cluster
  changed_when: true

---
# A standby cluster has no switchover, and no writes that one would protect.
- name: Find the master
  ansible.builtin.import_tasks: find_master.yml

- name: Switch over if the master is on this machine
  when: inventory_hostname == stolon_master_host and not stolon_is_standby_cluster
  block:
    - name: Switch over
      ansible.builtin.command: "{{ stolon_ctl }} switchover --yes"
      changed_when: true

    - name: Require a healthy cluster after the switchover
      ansible.builtin.import_tasks: require_health.yml

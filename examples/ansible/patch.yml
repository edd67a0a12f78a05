---
# Updates PostgreSQL's minor release and the system's packages. With "-e stolon_reboot=true" it also reboots.
- name: Find the order of the machines
  hosts: "~stolon_(databases|etcd)$"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Find the order
      ansible.builtin.import_role:
        name: stolon
        tasks_from: patch_order

- name: Patch one machine at a time
  hosts: stolon_patch_first:stolon_patch_last
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Patch the machine
      ansible.builtin.import_role:
        name: stolon
        tasks_from: patch

- name: Check the result
  hosts: stolon_patch_first:stolon_patch_last
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Require a healthy cluster at the end
      ansible.builtin.import_role:
        name: stolon
        tasks_from: require_health

---
- name: Install the cluster and new machines
  hosts: &machines "~stolon_(databases|etcd|proxies)$"
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles:
    - stolon

- name: Update one machine at a time
  # Ansible warns of a pattern that matches no group, and "ungrouped" always exists.
  hosts: [*machines, "&~(stolon_outdated|ungrouped)$"]
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Update the machine
      ansible.builtin.import_role:
        name: stolon
        tasks_from: update

- name: Provide the database and the options, and check the result
  hosts: *machines
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Finish the installation
      ansible.builtin.import_role:
        name: stolon
        tasks_from: finish

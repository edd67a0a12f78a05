---
- name: Install the cluster and new machines
  hosts: &machines "~stolon_(databases|etcd|proxies)$"
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles:
    - stolon

- name: Update one machine at a time
  hosts: *machines
  become: true
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - name: Update the machine
      ansible.builtin.import_role:
        name: stolon
        tasks_from: update

- name: Provide the application's database
  hosts: *machines
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Provide the database
      ansible.builtin.import_role:
        name: stolon
        tasks_from: database

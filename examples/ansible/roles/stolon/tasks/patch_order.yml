---
- name: Check the inventory, and inspect the machines
  ansible.builtin.import_tasks: inspect.yml

- name: Require an installed machine
  ansible.builtin.fail:
    msg: This machine is not part of the cluster yet. Run site.yml first.
  when: stolon_is_new

- name: Find the master
  ansible.builtin.import_tasks: find_master.yml

- name: Put the master's machine last
  ansible.builtin.group_by:
    key: "{{ 'stolon_patch_last' if inventory_hostname == stolon_master_host else 'stolon_patch_first' }}"
  changed_when: false

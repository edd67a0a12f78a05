---
- name: Initialise the cluster
  ansible.builtin.command:
    cmd: "{{ stolon_ctl }} init --yes --if-not-exists --file -"
    stdin: "{{ stolon_initial_spec | combine(stolon_machines_spec, stolon_restore_spec if stolon_restore else stolon_new_spec, recursive=true) | to_json }}"
  when: stolon_store_is_empty and inventory_hostname == stolon_admin_host
  changed_when: true

- name: Admit the standbys of new machines, with their own settings
  ansible.builtin.command:
    cmd: "{{ stolon_ctl }} update --no-wait --patch --file -"
    stdin: "{{ stolon_machines_spec | to_json }}"
  when: stolon_machines_spec | length > 0 and stolon_is_database and stolon_is_new and stolon_cluster_exists
  throttle: 1
  changed_when: true

- name: Start the services that the machine lacks  # noqa: command-instead-of-module
  ansible.builtin.command: systemctl enable --now --no-block {{ stolon_services | difference(stolon_machine.services) | join(' ') }}
  when: stolon_services is not subset(stolon_machine.services)
  changed_when: true

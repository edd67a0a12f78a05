---
# The services read their certificates for each new connection, so those of another etcd would disconnect them all.
- name: Check the store with a temporary copy of the credentials
  run_once: true
  delegate_to: "{{ stolon_admin_host }}"
  check_mode: false
  diff: false
  block:
    - name: Copy the credentials of stolonctl
      ansible.builtin.copy:
        src: "{{ stolon_store_tls_dir | expanduser | realpath }}/{{ item }}"
        dest: "{{ stolon_ctl_tls_dir }}/"
        mode: "0600"
      loop: [store-ca.crt, stolonctl.crt, stolonctl.key]
      changed_when: false

    - name: Check that the store and the machines belong together
      ansible.builtin.import_tasks: check_store.yml
  always:
    - name: Delete the copy
      ansible.builtin.file:
        path: /run/stolon-ansible
        state: absent
      changed_when: false

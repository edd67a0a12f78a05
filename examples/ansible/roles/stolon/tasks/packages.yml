---
# Installs what is missing, and updates nothing.
- name: Keep Debian's own service of PgBouncer from starting
  ansible.builtin.file:
    src: /dev/null
    dest: /etc/systemd/system/pgbouncer.service
    state: link
    follow: false
  when: stolon_has_pgbouncer and 'stolon-pgbouncer' not in stolon_machine.services

- name: Make a new node exporter listen on the machine's address only
  ansible.builtin.copy:
    content: |
      ARGS="--web.listen-address={{ stolon_addresses[inventory_hostname] }}:9100"
    dest: /etc/default/prometheus-node-exporter
    mode: "0644"
    force: false
  when: stolon_has_node_exporter

- name: Install Debian's packages
  ansible.builtin.apt:
    name: "{{ stolon_debian_packages }}"
    install_recommends: false
    update_cache: "{{ not stolon_is_new }}"
    lock_timeout: 300
  environment: "{{ stolon_apt_environment }}"
  when: stolon_debian_packages | difference(stolon_machine.packages.split()) | length > 0

- name: Let stolon-backup write its metric for the node exporter
  ansible.builtin.file:
    path: /var/lib/prometheus/node-exporter
    state: directory
    group: postgres
    mode: "0775"
  when: stolon_has_node_exporter

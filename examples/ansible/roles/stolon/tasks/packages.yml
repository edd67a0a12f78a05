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

# The apt module would install python3-apt first, and takes longer.
- name: Install Debian's packages  # noqa: command-instead-of-shell
  ansible.builtin.shell: >-
    {{ '' if stolon_is_new else 'apt-get update &&' }}
    apt-get install --yes --no-upgrade --no-install-recommends {{ stolon_apt_options }} {{ stolon_missing_packages | map('quote') | join(' ') }}
  environment: "{{ stolon_apt_environment }}"
  when: stolon_missing_packages | length > 0
  changed_when: true

- name: Let stolon-backup write its metric for the node exporter
  ansible.builtin.file:
    path: /var/lib/prometheus/node-exporter
    state: directory
    group: postgres
    mode: "0775"
  when: stolon_has_node_exporter

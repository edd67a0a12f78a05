---
- name: Update the lists of packages
  ansible.builtin.apt:
    update_cache: true

# stolon-keeper comes before packages.yml, because it keeps Debian from starting a PostgreSQL of its own.
- name: Install and configure stolon
  ansible.builtin.import_tasks: configure.yml

- name: Create the directory for copies of the cluster data
  ansible.builtin.file:
    path: /var/backups/stolon
    state: directory
    mode: "0700"
  when: stolon_is_database

- name: Copy the cluster data each day
  ansible.builtin.copy:
    src: stolon-clusterdata
    dest: /etc/cron.daily/
    mode: "0755"
  when: stolon_is_database

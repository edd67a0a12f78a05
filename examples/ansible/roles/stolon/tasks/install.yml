---
- name: Update the lists of packages  # noqa: command-instead-of-module
  ansible.builtin.command: apt-get update -o Acquire::Retries=5
  changed_when: true

# stolon-keeper comes before packages.yml, because it keeps Debian from starting a PostgreSQL of its own.
- name: Install and configure stolon
  ansible.builtin.import_tasks: configure.yml

- name: Copy the cluster data each day
  ansible.builtin.copy:
    src: stolon-clusterdata
    dest: /etc/cron.daily/
    mode: "0755"
  when: stolon_is_database

- name: Copy the cluster data after each change of master
  ansible.builtin.copy:
    content: |
      * * * * * root /etc/cron.daily/stolon-clusterdata --if-moved >/dev/null 2>&1
    dest: /etc/cron.d/stolon-clusterdata
    mode: "0644"
  when: stolon_is_database

---
- name: Update the lists of packages  # noqa: command-instead-of-module
  ansible.builtin.command: apt-get update -o Acquire::Retries=5
  changed_when: true

# stolon-keeper comes before packages.yml, because it keeps Debian from starting a PostgreSQL of its own.
- name: Install and configure stolon
  ansible.builtin.import_tasks: configure.yml

---
# Updates Debian's packages on a machine. Run it in a play with "serial: 1", after patch_order.yml. Each step depends on
# the machine's state only, so a repeated run completes an interrupted one.
- name: Require a healthy cluster before the machine is patched
  ansible.builtin.import_tasks: require_health.yml

# The apt module accepts a source that is unreachable, whose updates would then be missing.
- name: Update the lists of packages  # noqa: command-instead-of-module
  ansible.builtin.command: apt-get update --error-on=any
  changed_when: false
  check_mode: false

# An upgrade removes no package, and each major version of PostgreSQL is a package of its own.
- name: List the updates  # noqa: command-instead-of-module
  ansible.builtin.command: apt-get upgrade --with-new-pkgs --simulate
  register: stolon_updates
  changed_when: stolon_updates.stdout is search('(?m)^(Inst|Conf) ')
  check_mode: false

- name: Refuse an upgrade to another release of Debian
  ansible.builtin.fail:
    msg: >-
      This machine's apt sources lead to another release of Debian, whose C library may sort text differently. Correct them, or see
      "Upgrading the operating system" in doc/operations/runbook.md.
  when: stolon_updates.stdout is search('(?m)^Inst base-files [\\[]([0-9]+)[^0-9][^ ]* [(](?!\\1[^0-9])')

- name: Look for an update that is installed, but not in use
  ansible.builtin.script: postgresql-is-outdated
  register: stolon_earlier_update
  when: stolon_is_database
  changed_when: stolon_earlier_update.stdout | trim == 'yes'
  check_mode: false

- name: Patch the machine
  when: not ansible_check_mode and (stolon_updates is changed or stolon_earlier_update is changed or stolon_reboot | bool)
  vars:
    stolon_must_restart: "{{ stolon_outdated_postgresql.stdout | default('') | trim == 'yes' }}"
  block:
    - name: Move the virtual address to another machine
      ansible.builtin.include_tasks: move_address.yml
      when: stolon_has_keepalived

    - name: Move the master to another machine
      ansible.builtin.import_tasks: move_master.yml

    # apt refuses to work until dpkg has completed an interrupted installation. dpkg fails at once if that is still running,
    # but apt then waits for it.
    - name: Install the updates  # noqa: no-handler
      ansible.builtin.shell: >-
        [ -z "$(ls /var/lib/dpkg/updates)" ] || dpkg --configure --pending --force-confold;
        apt-get upgrade --with-new-pkgs --yes {{ stolon_apt_options }}
      environment: "{{ stolon_apt_environment }}"
      when: stolon_updates is changed
      changed_when: true

    - name: Find out whether PostgreSQL must be restarted
      ansible.builtin.script: postgresql-is-outdated
      register: stolon_outdated_postgresql
      when: stolon_is_database and not stolon_reboot | bool
      changed_when: false

    # The updates may have taken minutes, in which another machine may have failed and this one become the master.
    - name: Check the cluster again before this machine's services stop
      when: stolon_updates is changed and (stolon_reboot | bool or stolon_must_restart)
      block:
        - name: Require a healthy cluster after the updates
          ansible.builtin.import_tasks: require_health.yml

        - name: Move a master that has come to this machine
          ansible.builtin.import_tasks: move_master.yml

    # A keeper that stops first hands over its role as synchronous standby, also during a reboot.
    - name: Restart PostgreSQL with its keeper
      ansible.builtin.systemd:
        name: stolon-keeper
        state: restarted
        no_block: true
      when: stolon_must_restart

    - name: Reboot
      ansible.builtin.reboot:
      when: stolon_reboot | bool

    - name: Wait for the services
      ansible.builtin.import_tasks: await_services.yml

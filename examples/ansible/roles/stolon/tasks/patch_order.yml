---
- name: Check the inventory, and inspect the machines
  ansible.builtin.import_tasks: inspect.yml

- name: Require an installed machine
  ansible.builtin.fail:
    msg: This machine is not part of the cluster yet. Run site.yml first.
  when: stolon_is_new

- name: Find the master
  ansible.builtin.import_tasks: find_master.yml

# The master moves only after the other machines have been patched, so its refusal would come too late.
- name: Check that the master can move without a loss
  when: not stolon_is_standby_cluster and not stolon_discard_unreplicated | bool
  block:
    - name: Require a healthy cluster before the dry run
      ansible.builtin.import_tasks: require_health.yml

    - name: Try the switchover in a dry run
      ansible.builtin.command: "{{ stolon_ctl }} switchover --dry-run"
      delegate_to: "{{ stolon_admin_host }}"
      run_once: true
      register: stolon_dry_run
      failed_when: false
      changed_when: false
      check_mode: false

    - name: Stop if a logical slot or unlogged rows would be lost
      ansible.builtin.fail:
        msg: "{{ stolon_dry_run.stderr_lines | last }}. For this playbook, that is '-e stolon_discard_unreplicated=true'."
      run_once: true
      when: "'--discard-unreplicated' in stolon_dry_run.stderr"

- name: Put the master's machine last
  ansible.builtin.group_by:
    key: "{{ 'stolon_patch_last' if inventory_hostname == stolon_master_host else 'stolon_patch_first' }}"
  changed_when: false

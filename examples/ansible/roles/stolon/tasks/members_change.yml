---
# Only a member that has stopped is removed, and a new one votes only when it has caught up. So etcd keeps its majority.
- name: Remove the machines that the run names
  run_once: true
  delegate_to: "{{ stolon_admin_host }}"
  vars:
    stolon_named: "{{ (stolon_remove | string).split(',') | map('trim') | select | list }}"
    stolon_named_uids: "{{ stolon_named | map('lower') | map('regex_replace', '[^a-z0-9]', '_') | list }}"
    stolon_leaving_names: "{{ stolon_changes.leaving_members | map(attribute='name') | list }}"
    stolon_leaving_uids: >-
      {{ stolon_changes.leaving_keepers + stolon_leaving_names | map('lower') | map('regex_replace', '[^a-z0-9]', '_') | list }}
  block:
    - name: Read the status
      ansible.builtin.command: "{{ stolon_ctl }} status --format json-v2"
      register: stolon_status
      failed_when: stolon_status.stdout == ''
      changed_when: false
      check_mode: false

    - name: Try to reach the members of etcd that leave
      ansible.builtin.wait_for:
        host: "{{ item.address }}"
        port: 2380
        state: stopped
        connect_timeout: 3
        timeout: 2
      loop: "{{ stolon_changes.leaving_members }}"
      register: stolon_peer_ports
      failed_when: false
      check_mode: false

    - name: Check the change of machines
      ansible.builtin.fail:
        msg: "{{ stolon_advice }}"
      when: stolon_advice != ''
      vars:
        stolon_state: "{{ stolon_status.stdout | from_json }}"
        stolon_master: "{{ stolon_state.master | default('') }}"
        stolon_running: "{{ stolon_state.keepers | rejectattr('state', 'in', ['stopped', 'dead', 'silent']) | map(attribute='uid') | list }}"
        stolon_running_keepers: "{{ stolon_changes.leaving_keepers | intersect(stolon_running) }}"
        stolon_running_members: "{{ stolon_peer_ports.results | selectattr('msg', 'defined') | map(attribute='item.name') | list }}"
        stolon_excluded: "{{ stolon_machines | select('in', stolon_database_hosts + stolon_etcd_hosts) | reject('in', ansible_play_hosts_all) | list }}"
        stolon_checks:
          - ok: "{{ stolon_leaving_uids is subset(stolon_named_uids) }}"
            advice: >-
              The cluster has a keeper or a member of etcd that the inventory lacks, or whose data is not on the inventory's machine.
              Correct the inventory, or mount the disk. If it is gone for good, add
              '-e stolon_remove={{ stolon_leaving_uids | unique | join(',') }}'.
          - ok: "{{ stolon_master not in stolon_changes.leaving_keepers }}"
            advice: >-
              {{ stolon_master }} has the master, which is never removed. Run 'stolonctl switchover' or, if it has failed, wait until
              'stolonctl status' names another master.
          - ok: "{{ stolon_master in stolon_running + stolon_changes.leaving_keepers or not stolon_changes.leaving_keepers }}"
            advice: The master's keeper is not running, so a standby that leaves may have the only copy of some commits. See 'stolonctl status'.
          - ok: "{{ not stolon_running_keepers }}"
            advice: >-
              The keeper of {{ stolon_running_keepers | join(', ') }} still runs. To remove a machine, first run
              'systemctl disable --now stolon-keeper stolon-proxy stolon-sentinel' there.
          - ok: "{{ not stolon_running_members }}"
            advice: The etcd of {{ stolon_running_members | join(', ') }} still runs. To remove it, first run 'systemctl disable --now etcd' there.
          - ok: "{{ not stolon_changes.former_members }}"
            advice: >-
              {{ stolon_changes.former_members | join(', ') }} has the data of a member that etcd has removed. Stop etcd there, and move
              /var/lib/etcd/member away.
          - ok: "{{ not stolon_excluded }}"
            advice: All machines must learn of a change of the cluster's machines, so don't exclude {{ stolon_excluded | join(', ') }} with --limit.

    - name: Report the change of machines
      ansible.builtin.debug:
        msg: >-
          Keepers that leave: {{ stolon_changes.leaving_keepers | join(', ') or 'none' }}.
          Members of etcd that leave: {{ stolon_leaving_names | join(', ') or 'none' }}.
          Members that join: {{ stolon_changes.joining_members | join(', ') or 'none' }}.
          {{ 'The rest of stolon_remove has left already, or is in the inventory and has data.'
             if stolon_named_uids is not subset(stolon_leaving_uids) else '' }}

    - name: Remove the keepers
      ansible.builtin.command: "{{ stolon_ctl }} removekeeper {{ item }}"
      loop: "{{ stolon_changes.leaving_keepers }}"
      changed_when: true

    # etcd refuses while the other members have been connected for less than 5 s.
    - name: Remove the members of etcd
      ansible.builtin.command: etcdctl member remove {{ item.id }}
      environment: "{{ stolon_etcdctl_environment }}"
      loop: "{{ stolon_changes.leaving_members }}"
      register: stolon_removal
      until: "'unhealthy cluster' not in stolon_removal.stderr | default('')"
      retries: 10
      delay: 1
      changed_when: true

- name: Join etcd, one machine at a time
  ansible.builtin.command:
    cmd: "{{ stolon_etcd_member }} join {{ inventory_hostname }} {{ stolon_timeout }}"
    stdin: "{{ lookup('file', 'etcd-member') }}"
  environment: "{{ stolon_etcdctl_environment }}"
  when: inventory_hostname in stolon_changes.joining_members
  throttle: 1
  changed_when: true

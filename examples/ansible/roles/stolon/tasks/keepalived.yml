---
# Each task runs on all machines before the next begins, so the holder of the address knows a new machine when that starts.
- name: Configure keepalived
  when: stolon_has_keepalived
  block:
    - name: Find the interface through which the machines reach each other
      ansible.builtin.command: ip -o address show to {{ stolon_addresses[inventory_hostname] }}
      register: stolon_own_network
      changed_when: false
      check_mode: false

    - name: Write keepalived's configuration
      ansible.builtin.template:
        src: keepalived.conf.j2
        dest: /etc/stolon/keepalived.conf
        mode: "0644"

    - name: Write keepalived's service
      ansible.builtin.copy:
        src: stolon-keepalived.service
        dest: /etc/systemd/system/
        mode: "0644"

    # A reload doesn't move the address. It is made in each run, because an interrupted one may have omitted it.
    - name: Reload keepalived  # noqa: command-instead-of-module
      ansible.builtin.shell: systemctl daemon-reload && systemctl try-reload-or-restart stolon-keepalived
      changed_when: false

    # The machine that starts first takes the address.
    - name: Start keepalived in the order of the inventory
      ansible.builtin.systemd:
        name: stolon-keepalived
        state: started
        enabled: true
      throttle: 1
      when: not ansible_check_mode and 'stolon-keepalived' not in stolon_machine.services

- name: Require one holder of the address
  when: not ansible_check_mode and stolon_database_hosts is subset(ansible_play_hosts)
  block:
    # keepalived listens for 2 s before it takes the address.
    - name: List the addresses that each machine has after that
      ansible.builtin.shell: sleep 3 && hostname -I
      register: stolon_present_addresses
      when: stolon_has_keepalived
      changed_when: false

    - name: Fail if no machine or several have the address
      ansible.builtin.fail:
        msg: >-
          One machine must have {{ stolon_virtual_address }}, but these have it: {{ stolon_holders }}. Let the firewalls pass VRRP
          (IP protocol 112) between the database machines, and see 'journalctl -u stolon-keepalived' there.
      vars:
        stolon_holders: >-
          {{ stolon_database_hosts | map('extract', hostvars)
             | selectattr('stolon_present_addresses.stdout', 'search', '(^| )' + stolon_virtual_address | regex_escape + '( |$)')
             | map(attribute='inventory_hostname') | list }}
      run_once: true
      when: stolon_holders | length != 1

---
- name: List the addresses that the machine has
  ansible.builtin.command: hostname -I
  register: stolon_present_addresses
  changed_when: false

# A keepalived that stops hands the address over, and one that starts doesn't take it back.
- name: Move the virtual address if it is on this machine
  when: stolon_holds_address
  block:
    - name: Hand the address over
      ansible.builtin.systemd:
        name: stolon-keepalived
        state: restarted

    - name: Wait until the address leads to a proxy again
      ansible.builtin.wait_for:
        host: "{{ stolon_virtual_address }}"
        port: 5432
        timeout: "{{ stolon_timeout }}"

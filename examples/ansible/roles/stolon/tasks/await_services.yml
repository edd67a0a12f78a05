---
- name: Wait for the services
  ansible.builtin.command:
    cmd: sh -s {{ stolon_timeout }} {{ stolon_units | join(' ') }}
    stdin: "{{ lookup('file', 'await-services') }}"
  changed_when: false

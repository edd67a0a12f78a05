---
- name: Write the settings
  ansible.builtin.blockinfile:
    path: /etc/stolon/{{ item }}
    block: "{{ lookup('template', item + '.j2') }}"
    create: true
    mode: "{{ '0644' if item == 'cluster.env' else '0600' }}"
  loop: "{{ stolon_written_settings }}"
  diff: false  # the administrator's lines may contain passwords

---
- name: List the stanzas that each database machine sees
  ansible.builtin.command: runuser -u postgres -- pgbackrest --config=/etc/pgbackrest.conf repo-ls archive
  delegate_to: "{{ item }}"
  loop: "{{ stolon_answering_hosts | select('in', ansible_play_hosts_all + stolon_used_hosts) | list }}"
  run_once: true
  register: stolon_listings
  changed_when: false

- name: Require that all machines share the directory
  ansible.builtin.fail:
    msg: >-
      The database machines see different stanzas in {{ stolon_backup['repo1-path'] }}, so mount the same directory there on all of them:
      {{ dict(stolon_listings.results | map(attribute='item') | zip(stolon_listings.results | map(attribute='stdout_lines'))) }}
  run_once: true
  when: stolon_listings.results | map(attribute='stdout') | unique | length > 1

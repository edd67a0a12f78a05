---
- name: Record the services, so that no later run starts one that the operator has disabled
  ansible.builtin.copy:
    content: |
      {% for unit in stolon_started_units %}
      {{ unit }}
      {% endfor %}
    dest: /etc/stolon/ansible-services
    mode: "0644"
  when: stolon_started_units | sort != stolon_machine.started | sort

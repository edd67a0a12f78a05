---
- name: Create the directory for the packages
  ansible.builtin.file:
    path: /var/cache/stolon
    state: directory
    mode: "0755"

- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ lookup('fileglob', stolon_package_pattern | format(item)) }}"
    dest: /var/cache/stolon/{{ item }}.deb
    mode: "0644"
  loop: "{{ stolon_changed_packages }}"

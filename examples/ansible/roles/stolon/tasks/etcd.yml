---
# The programs and the service are installed only once, so a member is never updated.
- name: Install etcd's programs
  ansible.builtin.copy:
    src: "{{ stolon_bin_dir | expanduser | realpath }}/{{ item }}"
    dest: /usr/local/bin/{{ item }}
    mode: "0755"
    force: false
  loop: "{{ ['etcd', 'etcdctl'] if stolon_is_etcd else ['etcdctl'] }}"
  when: "'etcd' not in stolon_machine.services"

- name: Configure etcdctl for login shells
  ansible.builtin.template:
    src: etcdctl.sh.j2
    dest: /etc/profile.d/etcdctl.sh
    mode: "0644"

- name: Install the member
  when: stolon_is_etcd
  block:
    - name: Create etcd's user
      ansible.builtin.user:
        name: etcd
        system: true
        create_home: false
        shell: /usr/sbin/nologin
      when: "'etcd' not in stolon_machine.services"

    - name: Create etcd's directories
      ansible.builtin.file:
        path: "{{ item.path }}"
        state: directory
        owner: "{{ item.owner }}"
        group: etcd
        mode: "{{ item.mode }}"
      loop:
        - {path: /var/lib/etcd, owner: etcd, mode: "0700"}
        - {path: /etc/etcd, owner: root, mode: "0750"}
      when: "'etcd' not in stolon_machine.services"

    - name: Install etcd's certificates and key
      ansible.builtin.copy:
        src: "{{ stolon_secrets }}/{{ item }}"
        dest: /etc/etcd/{{ item | basename }}
        owner: root
        group: etcd
        mode: "0640"
      loop: [store-ca.crt, "{{ inventory_hostname }}/etcd.key", "{{ inventory_hostname }}/etcd.crt"]
      when: stolon_machine.checksums.get('etcd/' + item | basename) != lookup('file', stolon_secrets + '/' + item, rstrip=false) | hash('sha256')
      diff: false

    - name: Install etcd's service
      ansible.builtin.template:
        src: etcd.service.j2
        dest: /etc/systemd/system/etcd.service
        mode: "0644"
      when: "'etcd' not in stolon_machine.services"

    - name: Start etcd
      ansible.builtin.systemd:
        name: etcd
        state: started
        enabled: true
        no_block: true  # a member is ready only when a majority runs
        daemon_reload: true
      when: "'etcd' not in stolon_machine.services"

- name: Create etcd's users, and enable authentication
  ansible.builtin.command: /usr/share/stolon/etcd-roles --enable-auth stolon/cluster/{{ stolon_cluster_name }}
  environment: "{{ stolon_etcdctl_environment }}"
  when: not stolon_used_hosts and inventory_hostname == stolon_admin_host
  changed_when: true

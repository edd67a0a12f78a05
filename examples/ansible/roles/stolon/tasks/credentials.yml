---
# Provides the files of the authority stolon_authority. They are taken from stolon_supplied_dir, if that is set.
# A server's certificate names the machines in stolon_servers, and has the further names in stolon_aliases.
- name: Make the credentials on the controller
  when: not stolon_supplied_dir
  delegate_to: localhost
  vars:
    ansible_become: false
  block:
    # check.yml has stopped the run if an existing cluster lacks one.
    - name: Create the secrets of a new cluster
      ansible.builtin.command:
        argv: [sh, "{{ role_path }}/files/create-secret", "{{ stolon_secrets }}/{{ item }}"]
        creates: "{{ stolon_secrets }}/{{ item }}"
      loop: "{{ stolon_shared_files[stolon_authority] }}"
      when: not stolon_used_hosts
      run_once: true

    - name: Sign the certificates that are missing or due
      ansible.builtin.command:
        cmd: >-
          sh {{ role_path | quote }}/files/sign {{ stolon_authority }} {{ stolon_renew_days }} {{ inventory_hostname }}
          DNS:{{ (stolon_servers + stolon_aliases + ['localhost']) | sort | join(',DNS:') }},IP:{{
            (stolon_servers | map('extract', stolon_addresses) | sort + ['127.0.0.1']) | join(',IP:') }}
          {{ stolon_identities[stolon_authority] | join(' ') }}
          {{ 'etcd' if stolon_is_etcd and stolon_authority == 'store-ca' else '' }}
        chdir: "{{ stolon_secrets }}"
      register: stolon_signed
      changed_when: stolon_signed.stdout != ''

- name: Install the authority's certificate
  ansible.builtin.copy:
    src: "{{ stolon_source }}"
    dest: /etc/stolon/tls/{{ stolon_authority }}.crt
    mode: "0644"
  vars:
    stolon_source: "{{ stolon_supplied_dir or stolon_secrets }}/{{ stolon_authority }}.crt"
  when: stolon_machine.checksums.get(stolon_authority + '.crt') != lookup('file', stolon_source, rstrip=false) | hash('sha256')

- name: Install each certificate, and its key for the program that uses it
  ansible.builtin.copy:
    src: "{{ stolon_source }}"
    dest: /etc/stolon/tls/{{ item | join('.') }}
    owner: root
    group: "{{ stolon_key_groups[item.0] | default('root') }}"
    mode: "{{ '0644' if item.1 == 'crt' else '0640' if item.0 in stolon_key_groups else '0600' }}"
  loop: "{{ stolon_identities[stolon_authority] | product(['key', 'crt']) | list }}"
  vars:
    stolon_source: "{{ stolon_supplied_dir or stolon_secrets + '/' + inventory_hostname }}/{{ item | join('.') }}"
  # Comparing each file on the machine would take half of the time of a run.
  when:
    - not ansible_check_mode or stolon_source is file
    - stolon_machine.checksums.get(item | join('.')) != lookup('file', stolon_source, rstrip=false) | hash('sha256')
  diff: false

- name: Install the passwords
  ansible.builtin.copy:
    src: "{{ stolon_secrets }}/{{ item }}"
    dest: /etc/stolon/{{ item }}
    owner: postgres
    group: postgres
    mode: "0600"
  loop: "{{ stolon_shared_files[stolon_authority] | select('search', 'password') | list }}"
  when: stolon_is_database and item not in stolon_machine.checksums
  no_log: true
  diff: false

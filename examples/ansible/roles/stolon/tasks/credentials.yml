---
# Provides the files of the authority stolon_authority. They are taken from stolon_supplied_dir, if that is set.
# A server's certificate names the machines in stolon_servers, and also has stolon_aliases and stolon_further_addresses.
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
      when: not stolon_cluster_exists
      run_once: true

    - name: Sign the certificates that are missing or due
      ansible.builtin.command:
        cmd: >-
          sh {{ role_path | quote }}/files/sign {{ stolon_authority }} {{ stolon_renew_days }} {{ inventory_hostname }}
          DNS:{{ (stolon_servers + stolon_aliases + ['localhost']) | sort | join(',DNS:') }},IP:{{
            (stolon_servers | map('extract', stolon_addresses) | sort + stolon_further_addresses + ['127.0.0.1']) | join(',IP:') }}
          {{ stolon_identities[stolon_authority] | join(' ') }}
          {{ 'etcd' if stolon_is_etcd and stolon_authority == 'store-ca' else '' }}
        chdir: "{{ stolon_secrets }}"
      register: stolon_signed
      changed_when: stolon_signed.stdout != ''

# One command installs all files, because the copy module needs several round trips for each.
- name: Install the certificates, keys and passwords that have changed
  ansible.builtin.command:
    cmd: sh {{ '-n' if ansible_check_mode else '' }}
    stdin: "{{ stolon_script }}"
  vars:
    stolon_script: "{{ lookup('template', 'install-credentials.sh.j2') }}"
  when: "'<<END' in stolon_script"
  register: stolon_installation
  failed_when: false
  changed_when: true
  check_mode: false
  no_log: true

- name: Require the credentials
  ansible.builtin.fail:
    msg: The credentials could not be installed. {{ stolon_installation.stderr | default(stolon_installation.msg) }}
  when: stolon_installation is not skipped and stolon_installation.rc | default(1) != 0

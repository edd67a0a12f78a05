stolon_databases:
  hosts:
    db1: {ansible_host: 10.77.0.11}
    db2: {ansible_host: 10.77.0.12}
    db3: {ansible_host: 10.77.0.13}
stolon_etcd:
  hosts: {db1, db2, db3}
all:
  vars:
    ansible_user: admin
    ansible_python_interpreter: /usr/bin/python3
    stolon_database: shop

# Configuration of nfpm. packages.sh sets the variables.
name: stolonctl
arch: ${ARCH}
platform: linux
version: ${PACKAGE_VERSION}
version_schema: none
section: database
priority: optional
maintainer: The stolon authors <root@localhost>
license: Apache-2.0
description: |
  administers a highly available PostgreSQL cluster
  stolonctl shows the state of a stolon cluster, changes its settings and moves its
  master. This package also has what all stolon programs of a machine share:
  /etc/stolon/cluster.env, and the manual in /usr/share/stolon/doc.
overrides:
  deb:
    depends:
      - passwd
  rpm:
    depends:
      - shadow-utils
rpm:
  buildhost: localhost # not this machine's name, so that the package is reproducible
contents:
  - src: ${WORK}/bin/stolonctl
    dst: /usr/bin/stolonctl
    expand: true
    file_info: {mode: 0755}
  - src: examples/systemd/cluster.env
    dst: /etc/stolon/cluster.env
    type: config|noreplace
    file_info: {mode: 0644}
  - dst: /etc/stolon/tls
    type: dir
    file_info: {mode: 0755}
  - src: examples/etcd/roles
    dst: /usr/share/stolon/etcd-roles
    file_info: {mode: 0755}
  - src: examples/kubernetes/chart/files/sql.sh
    dst: /usr/share/stolon/sql.sh
    file_info: {mode: 0644}
  - src: ${WORK}/doc
    dst: /usr/share/stolon/doc
    type: tree
    expand: true
  - src: ${WORK}/man/stolonctl.1.gz
    dst: /usr/share/man/man1/stolonctl.1.gz
    expand: true
    file_info: {mode: 0644}
  - src: NOTICE
    dst: /usr/share/doc/stolonctl/NOTICE
    file_info: {mode: 0644}
  - src: LICENSE
    dst: /usr/share/doc/stolonctl/copyright
    file_info: {mode: 0644}
  - src: ${WORK}/completion/stolonctl.bash
    dst: /usr/share/bash-completion/completions/stolonctl
    expand: true
    file_info: {mode: 0644}
  - src: ${WORK}/completion/stolonctl.zsh
    dst: /usr/share/zsh/vendor-completions/_stolonctl
    expand: true
    file_info: {mode: 0644}
    packager: deb
  - src: ${WORK}/completion/stolonctl.zsh
    dst: /usr/share/zsh/site-functions/_stolonctl
    expand: true
    file_info: {mode: 0644}
    packager: rpm
  - src: ${WORK}/completion/stolonctl.fish
    dst: /usr/share/fish/vendor_completions.d/stolonctl.fish
    expand: true
    file_info: {mode: 0644}
scripts:
  postinstall: examples/packaging/scripts/stolonctl.postinst

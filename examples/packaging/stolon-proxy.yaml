# Configuration of nfpm. packages.sh sets the variables.
name: stolon-proxy
arch: ${ARCH}
platform: linux
version: ${PACKAGE_VERSION}
version_schema: none
section: database
priority: optional
maintainer: The stolon authors <root@localhost>
license: Apache-2.0
description: |
  forwards clients to the master of a highly available PostgreSQL cluster
  Clients connect to a proxy, which routes them to the elected master and to no other
  instance.
overrides:
  deb:
    depends:
      - passwd
      - stolonctl (>= ${PACKAGE_VERSION})
  rpm:
    depends:
      - stolonctl >= ${PACKAGE_VERSION}
      - shadow-utils
rpm:
  buildhost: localhost # not this machine's name, so that the package is reproducible
contents:
  - src: ${WORK}/bin/stolon-proxy
    dst: /usr/bin/stolon-proxy
    expand: true
    file_info: {mode: 0755}
  - src: examples/systemd/stolon-proxy.service
    dst: /usr/lib/systemd/system/stolon-proxy.service
    file_info: {mode: 0644}
  - src: examples/systemd/proxy.env
    dst: /etc/stolon/proxy.env
    type: config|noreplace
    # systemd reads it as root. Passwords can be set there.
    file_info: {mode: 0600}
  - src: examples/kubernetes/chart/files/pgbouncer.sh
    dst: /usr/share/stolon/pgbouncer.sh
    file_info: {mode: 0755}
  - src: examples/pgbouncer/hook
    dst: /usr/share/stolon/pgbouncer-hook
    file_info: {mode: 0755}
  - src: examples/pgbouncer/stolon-pgbouncer.service
    dst: /usr/lib/systemd/system/stolon-pgbouncer.service
    file_info: {mode: 0644}
  - src: ${WORK}/man/stolon-proxy.1.gz
    dst: /usr/share/man/man1/stolon-proxy.1.gz
    expand: true
    file_info: {mode: 0644}
  - src: NOTICE
    dst: /usr/share/doc/stolon-proxy/NOTICE
    file_info: {mode: 0644}
  - src: LICENSE
    dst: /usr/share/doc/stolon-proxy/copyright
    file_info: {mode: 0644}
  - src: ${WORK}/completion/stolon-proxy.bash
    dst: /usr/share/bash-completion/completions/stolon-proxy
    expand: true
    file_info: {mode: 0644}
  - src: ${WORK}/completion/stolon-proxy.zsh
    dst: /usr/share/zsh/vendor-completions/_stolon-proxy
    expand: true
    file_info: {mode: 0644}
    packager: deb
  - src: ${WORK}/completion/stolon-proxy.zsh
    dst: /usr/share/zsh/site-functions/_stolon-proxy
    expand: true
    file_info: {mode: 0644}
    packager: rpm
  - src: ${WORK}/completion/stolon-proxy.fish
    dst: /usr/share/fish/vendor_completions.d/stolon-proxy.fish
    expand: true
    file_info: {mode: 0644}
scripts:
  postinstall: examples/packaging/scripts/stolon-proxy.postinst
  preremove: examples/packaging/scripts/stolon-proxy.prerm
  postremove: examples/packaging/scripts/daemon.postrm

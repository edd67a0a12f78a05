# Configuration of nfpm. packages.sh sets the variables.
name: stolon-sentinel
arch: ${ARCH}
platform: linux
version: ${PACKAGE_VERSION}
version_schema: none
section: database
priority: optional
maintainer: The stolon authors <root@localhost>
license: Apache-2.0
description: |
  decides the master of a highly available PostgreSQL cluster
  Sentinels monitor the instances of a stolon cluster. Their leader replaces a
  master that has failed.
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
  - src: ${WORK}/bin/stolon-sentinel
    dst: /usr/bin/stolon-sentinel
    expand: true
    file_info: {mode: 0755}
  - src: examples/systemd/stolon-sentinel.service
    dst: /usr/lib/systemd/system/stolon-sentinel.service
    file_info: {mode: 0644}
  - src: examples/systemd/sentinel.env
    dst: /etc/stolon/sentinel.env
    type: config|noreplace
    # systemd reads it as root. Passwords can be set there.
    file_info: {mode: 0600}
  - src: ${WORK}/man/stolon-sentinel.1.gz
    dst: /usr/share/man/man1/stolon-sentinel.1.gz
    expand: true
    file_info: {mode: 0644}
  - src: NOTICE
    dst: /usr/share/doc/stolon-sentinel/NOTICE
    file_info: {mode: 0644}
  - src: LICENSE
    dst: /usr/share/doc/stolon-sentinel/copyright
    file_info: {mode: 0644}
  - src: ${WORK}/completion/stolon-sentinel.bash
    dst: /usr/share/bash-completion/completions/stolon-sentinel
    expand: true
    file_info: {mode: 0644}
  - src: ${WORK}/completion/stolon-sentinel.zsh
    dst: /usr/share/zsh/vendor-completions/_stolon-sentinel
    expand: true
    file_info: {mode: 0644}
    packager: deb
  - src: ${WORK}/completion/stolon-sentinel.zsh
    dst: /usr/share/zsh/site-functions/_stolon-sentinel
    expand: true
    file_info: {mode: 0644}
    packager: rpm
  - src: ${WORK}/completion/stolon-sentinel.fish
    dst: /usr/share/fish/vendor_completions.d/stolon-sentinel.fish
    expand: true
    file_info: {mode: 0644}
scripts:
  postinstall: examples/packaging/scripts/stolon-sentinel.postinst
  preremove: examples/packaging/scripts/stolon-sentinel.prerm
  postremove: examples/packaging/scripts/daemon.postrm

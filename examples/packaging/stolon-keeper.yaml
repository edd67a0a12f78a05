# Configuration of nfpm. packages.sh sets the variables.
name: stolon-keeper
arch: ${ARCH}
platform: linux
version: ${PACKAGE_VERSION}
version_schema: none
section: database
priority: optional
maintainer: The stolon authors <root@localhost>
license: Apache-2.0
description: |
  runs one PostgreSQL instance of a highly available cluster
  The keeper makes its instance a master or a standby, as the sentinels of the
  cluster decide. It needs the programs of PostgreSQL 13 to 19, such as those of the
  package postgresql-17, and keeps Debian from creating a cluster of its own when that
  is installed later.
overrides:
  deb:
    depends:
      - stolonctl (>= ${PACKAGE_VERSION})
      - postgresql-common
    suggests:
      - postgresql-17
  rpm:
    depends:
      - stolonctl >= ${PACKAGE_VERSION}
rpm:
  buildhost: localhost # not this machine's name, so that the package is reproducible
contents:
  - src: ${WORK}/bin/stolon-keeper
    dst: /usr/bin/stolon-keeper
    expand: true
    file_info: {mode: 0755}
  - src: ${WORK}/bin/commit_guard.so
    dst: /usr/lib/stolon/commit_guard.so
    expand: true
    file_info: {mode: 0644}
  - src: examples/systemd/stolon-keeper.service
    dst: /usr/lib/systemd/system/stolon-keeper.service
    file_info: {mode: 0644}
  - src: examples/systemd/keeper.env
    dst: /etc/stolon/keeper.env
    type: config|noreplace
    # systemd reads it as root. Passwords can be set there.
    file_info: {mode: 0600}
  - src: examples/packaging/createcluster.conf
    dst: /etc/postgresql-common/createcluster.d/stolon-keeper.conf
    packager: deb
    type: config|noreplace
    file_info: {mode: 0644}
  - src: examples/packaging/stolon-psql
    dst: /usr/bin/stolon-psql
    file_info: {mode: 0755}
  - src: examples/packaging/superuser.env
    dst: /usr/share/stolon/superuser.env
    file_info: {mode: 0644}
  - src: examples/backup/stolon-backup
    dst: /usr/bin/stolon-backup
    file_info: {mode: 0755}
  - src: examples/backup/stolon-restore
    dst: /usr/bin/stolon-restore
    file_info: {mode: 0755}
  - src: examples/backup/stolon-backup.service
    dst: /usr/lib/systemd/system/stolon-backup.service
    file_info: {mode: 0644}
  - src: examples/backup/stolon-backup.timer
    dst: /usr/lib/systemd/system/stolon-backup.timer
    file_info: {mode: 0644}
  - src: examples/backup/stolon-backup-server.service
    dst: /usr/lib/systemd/system/stolon-backup-server.service
    file_info: {mode: 0644}
  - src: examples/backup/stolon-backup-heartbeat.service
    dst: /usr/lib/systemd/system/stolon-backup-heartbeat.service
    file_info: {mode: 0644}
  - src: examples/backup/stolon-backup-heartbeat.timer
    dst: /usr/lib/systemd/system/stolon-backup-heartbeat.timer
    file_info: {mode: 0644}
  - src: examples/kubernetes/chart/files/pgbackrest.sh
    dst: /usr/share/stolon/pgbackrest.sh
    file_info: {mode: 0755}
  - src: examples/kubernetes/chart/files/pgbouncer-role.sh
    dst: /usr/share/stolon/pgbouncer-role.sh
    file_info: {mode: 0755}
  - src: ${WORK}/man/stolon-keeper.1.gz
    dst: /usr/share/man/man1/stolon-keeper.1.gz
    expand: true
    file_info: {mode: 0644}
  - src: NOTICE
    dst: /usr/share/doc/stolon-keeper/NOTICE
    file_info: {mode: 0644}
  - src: LICENSE
    dst: /usr/share/doc/stolon-keeper/copyright
    file_info: {mode: 0644}
  - src: ${WORK}/completion/stolon-keeper.bash
    dst: /usr/share/bash-completion/completions/stolon-keeper
    expand: true
    file_info: {mode: 0644}
  - src: ${WORK}/completion/stolon-keeper.zsh
    dst: /usr/share/zsh/vendor-completions/_stolon-keeper
    expand: true
    file_info: {mode: 0644}
    packager: deb
  - src: ${WORK}/completion/stolon-keeper.zsh
    dst: /usr/share/zsh/site-functions/_stolon-keeper
    expand: true
    file_info: {mode: 0644}
    packager: rpm
  - src: ${WORK}/completion/stolon-keeper.fish
    dst: /usr/share/fish/vendor_completions.d/stolon-keeper.fish
    expand: true
    file_info: {mode: 0644}
scripts:
  postinstall: examples/packaging/scripts/stolon-keeper.postinst
  preremove: examples/packaging/scripts/stolon-keeper.prerm
  postremove: examples/packaging/scripts/daemon.postrm

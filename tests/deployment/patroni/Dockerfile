# A host for migration_test.go: Debian with systemd, and its packages of Patroni, PostgreSQL, etcd and HAProxy.
FROM debian:bookworm-slim
RUN mkdir /etc/postgresql-common \
 && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf \
 && apt-get update -q \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends \
    systemd-sysv dbus iproute2 sudo patroni python3-etcd postgresql-15 etcd-server haproxy \
 && cp /usr/share/postgresql-common/createcluster.conf /etc/postgresql-common \
 && systemctl disable etcd haproxy \
 && rm -rf /var/lib/apt/lists/*
ENV container=docker
# systemd needs writable control groups.
CMD for m in /sys/fs/cgroup /sys/fs/cgroup/*; do mount -o remount,rw,bind $m; done; mount --make-rshared /; exec /sbin/init

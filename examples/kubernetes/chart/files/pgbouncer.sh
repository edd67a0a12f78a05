#!/bin/bash
# Runs PgBouncer in front of a proxy, here and in examples/docker-compose. It looks up passwords as $SUPERUSER, whose
# own is in $PASSWORD_FILE. $SETTINGS are further lines of its configuration. The proxy's hooks use the socket in /tmp.
set -euo pipefail
umask 077
cd /dev/shm

# auth_query runs in the client's database, so it must not depend on the search_path.
cat >pgbouncer.ini <<INI
[databases]
* = host=${PROXY_HOST:-127.0.0.1} port=5432 auth_user=$SUPERUSER

[pgbouncer]
listen_addr = 0.0.0.0
listen_port = 6432
unix_socket_dir = /tmp
auth_type = scram-sha-256
auth_file = /dev/shm/userlist.txt
auth_query = select usename, case when valuntil operator(pg_catalog.<) pg_catalog.now() then null else passwd end from pg_catalog.pg_shadow where usename operator(pg_catalog.=) \$1
pool_mode = transaction
server_connect_timeout = 35
server_login_retry = 1
server_tls_sslmode = prefer
ignore_startup_parameters = extra_float_digits
log_connections = 0
log_disconnections = 0
log_stats = 0
${SETTINGS:-}
INI

write_users() { printf '"%s" "%s"\n' "$SUPERUSER" "$(sed 's/"/""/g' "$PASSWORD_FILE")" >users && mv users userlist.txt; }
secrets() { cksum "$PASSWORD_FILE" /etc/stolon/tls/tls.crt 2>&1 || true; }

# Reload a changed password or certificate.
loaded=$(secrets)
write_users
while sleep 10; do
  [[ $(secrets) != "$loaded" ]] || continue
  loaded=$(secrets)
  write_users
  kill -HUP $$
done &
rm -f /tmp/.s.PGSQL.6432*
exec pgbouncer pgbouncer.ini

#!/bin/bash
# Runs PgBouncer in front of a proxy, here, in examples/docker-compose and in stolon-pgbouncer.service. $PASSWORD_FILE
# has the password of the role that pgbouncer-role.sh creates. $PGSSLMODE and $PGSSLROOTCERT apply to all connections to
# PostgreSQL. $SETTINGS are further lines of the configuration. The proxy's hooks use the socket in /tmp or, under
# systemd, in the service's $RUNTIME_DIRECTORY.
#
# psql copies the verifiers into auth_file. With auth_query, PgBouncer would give the lookup role's password to any
# server that asks for it. Before 1.19 it would also keep a session in each database that a stranger names.
set -euo pipefail
umask 077
export PGHOST=${PROXY_HOST:-127.0.0.1} PGPORT=5432 PGUSER=stolon_pgbouncer PGDATABASE=postgres PGCONNECT_TIMEOUT=10
# shellcheck source=/dev/null
. "${0%/*}/sql.sh"
socket_dir=${RUNTIME_DIRECTORY:-/tmp}
socket=$socket_dir/.s.PGSQL.6432
unknown_password=$(od -An -N24 -tx1 /dev/urandom | tr -d ' \n')
cd "${RUNTIME_DIRECTORY:-/dev/shm}"

cat >pgbouncer.ini <<INI
[databases]
* = host=$PGHOST port=$PGPORT

[pgbouncer]
listen_addr = *
listen_port = 6432
unix_socket_dir = $socket_dir
auth_type = scram-sha-256
auth_file = $PWD/userlist.txt
pool_mode = transaction
server_connect_timeout = 35
server_login_retry = 1
server_tls_sslmode = ${PGSSLMODE:-prefer}
${PGSSLROOTCERT:+server_tls_ca_file = $PGSSLROOTCERT}
ignore_startup_parameters = extra_float_digits
log_connections = 0
log_disconnections = 0
log_stats = 0
${SETTINGS:-}
INI

# write_users replaces auth_file, unless the lookup fails. PgBouncer stops reading at a line that it can't parse, so a
# role with an unusual name or verifier is omitted.
write_users() {
  PGPASSWORD=$(<"$PASSWORD_FILE") sql >users <<'SQL' || return
select format('"%s" "%s"', replace(role, '"', '""'), verifier) from stolon_pgbouncer.verifiers()
where role !~ '[[:cntrl:]]' and verifier ~ '^[-A-Za-z0-9+/=:$]{1,255}$' order by role
SQL
  # PgBouncer 1.18 accepts an empty password for a role that was removed from the file, and may still have sessions of
  # that role. So the role stays, with a password that nobody knows.
  UNKNOWN_PASSWORD=$unknown_password awk '
    { role = $0; sub(/ "[^"]*"$/, "", role) }
    FILENAME == "users" { current[role]; print; next }
    !(role in current) { printf "%s \"%s\"\n", role, ENVIRON["UNKNOWN_PASSWORD"] }
  ' users userlist.txt >merged && mv merged userlist.txt
}

checksums() { cksum userlist.txt /etc/stolon/tls/*.crt 2>&1 || true; }

# refresh makes PgBouncer reload changed verifiers and certificates, and prints each new error. The file "ready" exists
# once PostgreSQL has answered a lookup. A refusal counts, because the role is only created when the pods are ready.
refresh() {
  local loaded='' current error last_error=''
  until [[ -S $socket ]]; do sleep 0.1; done
  until pg_isready --quiet; do sleep 0.5; done

  while true; do
    error=$(write_users 2>&1) || [[ $error == "$last_error" ]] ||
      echo "can't look up the roles, and keeping the previous ones; check that pgbouncer-role.sh has run: $error" >&2
    last_error=$error

    current=$(checksums)
    [[ $current == "$loaded" ]] || kill -HUP $$
    loaded=$current
    : >ready
    sleep 2
  done
}

rm -f ready "$socket"*
: >>userlist.txt
refresh &
exec pgbouncer pgbouncer.ini

#!/bin/bash
# backup.sh full|diff|check runs "pgbackrest.sh job" in the master's container, and returns its output and status.
# PostgreSQL only starts it, because a statement that lasts as long as a backup would hold back vacuum.
set -euo pipefail
trap 'exit 1' TERM
PGPASSWORD=$(</etc/stolon/passwords/superuser)
export PGPASSWORD
log=/tmp/backup.$HOSTNAME.log

sql() { psql --no-psqlrc --no-password --quiet --tuples-only --no-align --command "$1"; }

started=$(sql "copy (select where false) to program 'setsid --fork ${0%/*}/pgbackrest.sh job $1 </dev/null >$log 2>&1';
  select pg_postmaster_start_time()")
output=
until [[ $output =~ exit\ status\ ([0-9]+)$ ]]; do
  sleep 2
  output=$(sql "select case pg_postmaster_start_time() when '$started' then pg_read_file('$log')
    else 'the master has changed or restarted: exit status 1' end") || true
done
echo "$output"
exit "${BASH_REMATCH[1]}"

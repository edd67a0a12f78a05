#!/bin/bash
# backup.sh full|diff|check runs "pgbackrest.sh job" in the master's container, and returns its output and status.
# PostgreSQL only starts it, because a statement that lasts as long as a backup would hold back vacuum.
set -euo pipefail
trap 'exit 1' TERM
# shellcheck source=/dev/null
. "${0%/*}/sql.sh"
PGPASSWORD=$(</etc/stolon/passwords/superuser)
export PGPASSWORD
log=/tmp/backup.$HOSTNAME.log

fail() {
  printf '%s\n' "$output" "$1" >&2
  exit 1
}

started=$(sql --command "copy (select where false) to program 'setsid --fork ${0%/*}/pgbackrest.sh job $1 </dev/null >$log 2>&1';
  select pg_postmaster_start_time()")
output='' failures=0
until [[ $output =~ exit\ status\ ([0-9]+)$ ]]; do
  sleep 2
  process=$(sed -n '1s/^process //p' <<<"$output")
  # The process is checked first, so that the log of one that has ended is complete.
  if ! reply=$(sql --command "select pg_postmaster_start_time() = '$started',
    (pg_stat_file('/proc/$process', true)).isdir, pg_read_file('$log', 0, 100000000, true)"); then
    ((++failures < 30)) || fail "the master is unreachable"
    continue
  fi
  failures=0
  [[ $reply == t\|* ]] || fail "the master has changed or restarted"
  output=${reply#*|*|}
  [[ $reply == t\|t\|* || $output =~ exit\ status\ [0-9]+$ ]] || fail "the backup was killed"
done
echo "$output"
exit "${BASH_REMATCH[1]}"

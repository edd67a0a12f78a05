#!/bin/bash
# Runs pgBackRest in a keeper's container, whose environment configures it. The packages' stolon-restore uses it too.
set -euo pipefail
# shellcheck source=/dev/null
. "${0%/*}/sql.sh"

# archive PATH [upgraded-to-VERSION] is the archive_command. The master creates the stanza with its first file. Data of another
# version or system identifier is refused, unless it has that VERSION: it then gets a new directory in the stanza.
archive() {
  local output status=0 no_matching_stanza=103
  # On a shared volume, all keepers would write the same temporary file. The lock lasts until this script exits.
  if [[ ${PGBACKREST_REPO1_TYPE:-posix} =~ ^(posix|cifs)$ && -d $PGBACKREST_REPO1_PATH ]]; then
    exec 9>>"$PGBACKREST_REPO1_PATH/$PGBACKREST_STANZA.lock"
    flock 9
  fi
  output=$(pgbackrest archive-push "$1" 2>&1) || status=$?
  if [[ $status == "$no_matching_stanza" && ! -e standby.signal ]]; then
    if [[ ${2:-} == "upgraded-to-$(<PG_VERSION)" ]]; then
      pgbackrest stanza-upgrade --no-online || true # the stanza may not exist
    fi
    pgbackrest stanza-create --no-online
    exec pgbackrest archive-push "$1"
  fi
  [[ -z $output ]] || echo "$output" >&2
  return $status
}

# job full|diff|check is started by backup.sh. A check also starts the first backup, without waiting for it.
job() {
  echo "process $$"
  trap 'echo "exit status $?"' EXIT
  cd /tmp
  find . -maxdepth 1 -name 'backup.*.log' -mtime +7 -delete
  PGPASSWORD=$(</etc/stolon/passwords/superuser)
  export PGPASSWORD
  local backup=(flock /tmp/backup.lock pgbackrest backup --log-level-console=info)
  if [[ $1 != check ]]; then
    "${backup[@]}" --type="$1"
    return
  fi

  if pgbackrest info --output=json | jq -e '.[0].backup == []' >/dev/null && flock --nonblock /tmp/backup.lock true; then
    pgbackrest stanza-create
    pgbackrest check
    echo "starting the first backup, which logs to pod $POD_NAME"
    "${backup[@]}" --type=full &>/proc/1/fd/2 &
  else
    pgbackrest check
  fi
}

# explain_failed_recovery TIME fails. PostgreSQL has reached a time only when it finds a later commit.
explain_failed_recovery() {
  [[ -z $1 ]] || echo "If recovery ended before its target, the archive has no commit after $1. For the latest state," \
    "leave the time out. If the master still runs, first make it archive its last commits:" \
    "psql -c 'select pg_current_xact_id()' -c 'select pg_switch_wal()'" >&2
  return 1
}

# restore DIRECTORY STANZA [TIME [OPTION...]] is the dataRestoreCommand. It also recovers the data, with these options of
# PostgreSQL, and gives it the keeper's passwords: those of the backup may have been deleted with their Secret.
restore() {
  local data=$1 target=() private
  [[ -z ${3:-} ]] || target=(--type=time --target="$3" --target-action=promote)
  # PostgreSQL takes every exit status below 126 for the end of the archive, but only 1 means that the file is absent.
  # An outage of the repository must fail the recovery, which would otherwise succeed without the later commits.
  local get="pgbackrest --stanza=$2 --pg1-path=$data archive-get %f \"%p\" || exit \$((\$? == 1 ? 1 : 255))"
  pgbackrest restore --stanza="$2" --pg1-path="$data" --log-level-console=info --recovery-option="restore_command=$get" "${target[@]}"

  PATH=/usr/lib/postgresql/$(<"$data/PG_VERSION")/bin:$PATH
  private=$(mktemp -d)
  echo "local all all trust" >"$private/hba"
  postgres -D "$data" -k "$private" --hba_file="$private/hba" --listen_addresses= --ssl=off --archive_mode=off \
    --hot_standby=off --synchronous_standby_names= --default_transaction_read_only=off "${@:4}" &
  trap 'kill -INT $! 2>/dev/null && wait $!' EXIT
  until grep -qs '^ready' "$data/postmaster.pid"; do
    kill -0 $! 2>/dev/null || explain_failed_recovery "${3:-}"
    sleep 1
  done

  export PGHOST=$private PGREQUIREAUTH=none PGCHANNELBINDING=disable
  set_password "$STKEEPER_PG_SU_USERNAME" "${STKEEPER_PG_SU_PASSWORDFILE:-/etc/stolon/passwords/superuser}"
  set_password "$STKEEPER_PG_REPL_USERNAME" "${STKEEPER_PG_REPL_PASSWORDFILE:-/etc/stolon/passwords/replication}"
  rm "$data/postgresql.auto.conf" # it has the recovery target
}

"$@"

#!/bin/bash
# Runs after each install and upgrade: applies the cluster specification, creates PgBouncer's role and the
# application's database, and checks the backups. Each step can be repeated. Exit status 10 fails the Job without a retry.
set -euo pipefail
trap 'exit 1' TERM
umask 077
# shellcheck source=/dev/null
. "${0%/*}/kubernetes.sh"
# shellcheck source=/dev/null
. "${0%/*}/sql.sh"
PGPASSWORD=$(</etc/stolon/passwords/superuser)
export PGPASSWORD
values=configmaps/$RELEASE-cluster-spec

refuse() {
  echo "$1" >&2
  exit 10
}

# await WHAT COMMAND... repeats a command until it succeeds, and prints each new error.
await() {
  local error last=
  echo "waiting until $1"
  until error=$("${@:2}" 2>&1 >/dev/null); do
    [[ -z $error || $error == "$last" ]] || echo "$error"
    last=$error
    sleep 2
  done
}

is_true() { [[ $(sql "${@:2}" <<<"$1") == t ]]; }
is_initialized() { stolonctl clusterdata read | jq -e '.cluster.status.phase == "normal"'; }
is_not_upgrading() {
  stolonctl clusterdata read | jq -e '.cluster.status.upgrade | . == null or (.phase == "served" and .abort == null) or .phase == "finishing"'
}

keepers_are_updated() {
  api GET apis/apps/v1 "statefulsets/$RELEASE-keeper" --fail |
    jq -e '.status.observedGeneration == .metadata.generation and (.status.updatedReplicas // 0) == .spec.replicas'
}

# read_values gets the ConfigMap with the values. It ends a Job whose values have been replaced by later ones.
read_values() {
  api GET api/v1 "$values" --fail >/tmp/values.json
  [[ $(jq -r .data.revision /tmp/values.json) != "$REVISION" ]] || return 0
  echo "the values have changed again, and another Job applies them"
  exit 0
}

# write_patch sets what the values have, and removes what only the previous values had. Other settings stay.
# "stolonctl upgrade" gives the archive a new location, so that is only written if the values change it. The same
# holds for the other parameters of an upgrade until it is finished.
write_patch() {
  read_values
  stolonctl clusterdata read >/tmp/data.json
  stolonctl spec >/tmp/stored.json
  jq '.data["cluster-spec.json"] | fromjson
    | del(.role, .standbyConfig, .initMode, .newConfig, .pitrConfig, .existingConfig, .mergePgParameters)
  ' /tmp/values.json >/tmp/spec.json
  jq --slurpfile spec /tmp/spec.json --slurpfile stored /tmp/stored.json --slurpfile data /tmp/data.json '
    def nulls: if type == "object" then map_values(nulls) else null end;
    (["archive_command", "restore_command"] + ($data[0].cluster.status.upgrade.pgParameters // {} | keys)) as $kept |
    (.metadata.annotations["stolon-applied-spec"] | values | fromjson) // null | . as $previous
    | . // {} | with_entries(if .key | IN("pgParameters", "keepers") then .value |= nulls else .value = null end) * $spec[0]
    | delpaths([($kept[] | ["pgParameters", .]) | . as $path
      | select($stored[0] | getpath($path))
      | select($previous == null or ($previous | getpath($path)) == ($spec[0] | getpath($path)))])
  ' /tmp/values.json >/tmp/patch.json
}

# validate_patch refuses what stolonctl refuses, and what it only warns about: unknown fields and rejected parameters.
validate_patch() {
  local output major
  if ! output=$(stolonctl update --patch --dry-run --file /tmp/patch.json 2>&1) || [[ $output == *"has no field"* ]]; then
    is_initialized >/dev/null # otherwise the store has failed, and the Job is retried
    refuse "clusterSpec is invalid, and was not applied: $output"
  fi

  # The image may have several versions of PostgreSQL.
  major=$(stolonctl clusterdata read | jq -e '.keepers[.dbs[.cluster.status.master].spec.keeperUID].status.postgresBinaryVersion.Maj')
  jq -r --arg q "'" '.pgParameters // {} | to_entries[] | select(.value != null)
    | .key + " = " + $q + (.value | gsub("(?<c>[\\\\\($q)])"; .c + .c)) + $q' /tmp/patch.json >/tmp/postgresql.conf
  output=$(PATH=/usr/lib/postgresql/$major/bin:$PATH postgres -D /tmp -C port 2>&1) ||
    refuse "clusterSpec.pgParameters is invalid, and was not applied: $output"
}

apply_spec() {
  await "the cluster is initialized" is_initialized
  write_patch
  validate_patch
  # The settings may need files or libraries that only the new pods have.
  await "all keepers' pods have the new revision" keepers_are_updated
  await "no upgrade of PostgreSQL is running" is_not_upgrading

  write_patch
  stolonctl update --patch --file /tmp/patch.json
  jq '{metadata: {annotations: {"stolon-applied-spec": tojson}}}' /tmp/spec.json |
    api PATCH api/v1 "$values" --fail --data-binary @- --output /dev/null
  echo "clusterSpec is applied"
}

create_application() {
  local password incomplete names=(--set "user=$APP_USER" --set "database=$APP_DATABASE")
  password=$(</etc/stolon/application/password)

  # A new salt would lock out PgBouncer's clients, so a password that works is not set again.
  if ! is_true "select true from pg_roles where rolname = :'user'" "${names[@]}" ||
    ! PGUSER=$APP_USER PGDATABASE=$APP_DATABASE PGPASSWORD=$password is_true "select true" 2>/dev/null; then
    sql "${names[@]}" <<<"select format('create role %I login', :'user')
      where not exists (select from pg_roles where rolname = :'user') \\gexec"
    set_password "$APP_USER" /etc/stolon/application/password
  fi

  # Until the initial SQL has committed, the database belongs to the superuser and admits no other role. It is no copy
  # of template1, in which every role may create functions before PostgreSQL 15.
  incomplete=$(sql "${names[@]}" <<'SQL'
select format('create database %I template template0 connection limit 0', :'database')
  where not exists (select from pg_database where datname = :'database') \gexec
select datconnlimit = 0 and pg_get_userbyid(datdba) = current_user from pg_database where datname = :'database'
SQL
  )
  # No other role has had access to that database, so the initial SQL can have the ordinary search_path.
  [[ $incomplete != t ]] || PGOPTIONS='' PGDATABASE=$APP_DATABASE sql "${names[@]}" <<'SQL'
begin;
alter database :"database" owner to :"user";
alter database :"database" connection limit -1;
set role :"user";
\include /etc/stolon/spec/init.sql
commit;
SQL
  echo "database $APP_DATABASE is ready"
}

# set_ttl STATUS keeps a failed Job for an hour. The Role no longer allows that if there is a later Job.
set_ttl() {
  api PATCH apis/batch/v1 "jobs/$RELEASE-setup-$REVISION" --output /dev/null \
    --data "{\"spec\": {\"ttlSecondsAfterFinished\": $(($1 == 0 ? 10 : 3600))}}" || true
}

trap 'set_ttl $?' EXIT
apply_spec
[[ -n ${APP_DATABASE:-}${BACKUP:-}${PGBOUNCER:-} ]] || exit 0

await "the superuser can connect to $PGHOST" is_true "select true"
if is_true "select pg_is_in_recovery()"; then
  [[ -z ${PGBOUNCER:-} ]] ||
    PGUSER=stolon_pgbouncer PGPASSWORD=$(</etc/stolon/pgbouncer/password) is_true "select true" ||
    refuse "a standby cluster has the primary's roles: enable PgBouncer there, and name a copy of its Secret in pgbouncer.existingSecret"
  echo "a standby cluster gets neither a database nor backups"
  exit 0
fi
[[ -z ${PGBOUNCER:-} ]] || "${0%/*}/pgbouncer-role.sh" /etc/stolon/pgbouncer/password
[[ -z ${APP_DATABASE:-} ]] || create_application
if [[ -n ${BACKUP:-} ]]; then
  await "the master has restarted with archive_mode" is_true "select current_setting('archive_mode') <> 'off'"
  "${0%/*}/backup.sh" check
fi

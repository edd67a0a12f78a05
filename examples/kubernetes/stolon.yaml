# Generated from the chart with its default values. Don't edit: see README.md.
---
# Source: stolon/templates/network-policy.yaml
# Without directClients, only the proxies fence an old master, so other pods must not connect to the keepers' instances.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: stolon-keeper
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
spec:
  podSelector:
    matchLabels:
      component: stolon-keeper
      stolon-cluster: "stolon"
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {stolon-cluster: "stolon"}
      ports: [{port: 5432}, {port: 5490}]
    # All other ports stay open, for the metrics and for sidecars. Some network plugins ignore endPort.
    - ports:
        - {port: 8080}
        - {port: 1, endPort: 5431}
        - {port: 5433, endPort: 5489}
        - {port: 5491, endPort: 65535}
        - {protocol: UDP}

---
# Source: stolon/templates/disruption-budgets.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: stolon-keeper
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: keeper
    component: stolon-keeper
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      component: stolon-keeper
      stolon-cluster: "stolon"

---
# Source: stolon/templates/disruption-budgets.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: stolon-sentinel
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: sentinel
    component: stolon-sentinel
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      component: stolon-sentinel
      stolon-cluster: "stolon"

---
# Source: stolon/templates/disruption-budgets.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: stolon-proxy
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: proxy
    component: stolon-proxy
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      component: stolon-proxy
      stolon-cluster: "stolon"

---
# Source: stolon/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: stolon-keeper
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: keeper
    component: stolon-keeper

---
# Source: stolon/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: stolon-sentinel
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: sentinel
    component: stolon-sentinel

---
# Source: stolon/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: stolon-proxy
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: proxy
    component: stolon-proxy

---
# Source: stolon/templates/setup.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: stolon-setup
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"

---
# Source: stolon/templates/cluster-spec.yaml
# The state of the cluster is in another ConfigMap, which the sentinels create and which outlives these objects.
apiVersion: v1
kind: ConfigMap
metadata:
  name: stolon-cluster-spec
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
data:
  cluster-spec.json: |
    {
      "automaticPgRestart": true,
      "initMode": "new",
      "maxRetainedWal": 2560,
      "newConfig": {
        "dataChecksums": true
      },
      "pgParameters": {
        "max_slot_wal_keep_size": "4096MB"
      },
      "synchronousReplication": true,
      "usePgrewind": true
    }
  revision: "55799c6"
  init.sql: ""

---
# Source: stolon/templates/scripts.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: stolon-scripts
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
data:
  backup.sh: |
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
  keeper.sh: |
    #!/bin/bash
    # Starts the keeper, which must be process 1 (examples/kubernetes/README.md). Its uid follows the pod's ordinal.
    set -euo pipefail
    # For "kubectl exec -- psql".
    (umask 077 && printf '*:*:*:%s:%s\n' "$PGUSER" "$(sed 's/[\\:]/\\&/g' /etc/stolon/passwords/superuser)" >"$PGPASSFILE")
    exec stolon-keeper --uid "keeper${POD_NAME##*-}"
  kubernetes.sh: |
    # shellcheck shell=bash
    # api METHOD GROUP RESOURCE [ARGUMENT...] calls the Kubernetes API in the pod's namespace, and prints the response.
    # The arguments are passed to curl. The token doesn't appear in those of any process.
    api() {
      local account=/var/run/secrets/kubernetes.io/serviceaccount host=$KUBERNETES_SERVICE_HOST type=json
      [[ $host != *:* ]] || host="[$host]"
      [[ $1 != PATCH ]] || type=merge-patch+json
      curl --silent --show-error --max-time 30 --cacert $account/ca.crt --request "$1" \
        --header @<(printf 'Authorization: Bearer %s\n' "$(<$account/token)") --header "Content-Type: application/$type" \
        "${@:4}" "https://$host:$KUBERNETES_SERVICE_PORT/$2/namespaces/$(<$account/namespace)/$3"
    }
  label-role.sh: |
    #!/bin/bash
    # The keeper's --role-hook. The label is for people: it may be outdated, so nothing may route clients by it.
    # shellcheck source=/dev/null
    . "${0%/*}/kubernetes.sh"
    # The role changes while clients wait, and the label must not compete with the promotion for processor time.
    sleep 2
    api PATCH api/v1 "pods/$POD_NAME" --fail --retry 2 --retry-connrefused --output /dev/null \
      --data '{"metadata": {"labels": {"stolon-role": "'"$STOLON_ROLE"'"}}}'
  pgbackrest.sh: |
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
  pgbouncer-role.sh: |
    #!/bin/bash
    # pgbouncer-role.sh PASSWORD_FILE creates the role with which pgbouncer.sh looks up verifiers, and the function that it
    # calls. libpq's variables must lead to the master's database postgres, as the superuser. It can be repeated.
    set -euo pipefail
    # shellcheck source=/dev/null
    . "${0%/*}/sql.sh"
    sql <<'SQL'
    set client_min_messages = warning;
    begin;
    select 'create role stolon_pgbouncer login' where to_regrole('stolon_pgbouncer') is null \gexec
    grant connect on database postgres to stolon_pgbouncer;
    -- Another role may have created a schema of this name, and could then replace the function.
    drop schema if exists stolon_pgbouncer cascade;
    create schema stolon_pgbouncer;
    create function stolon_pgbouncer.verifiers(out role name, out verifier text) returns setof record
    language sql security definer set search_path = pg_catalog, pg_temp as $$
      select r.rolname, r.rolpassword from pg_authid r
      where r.rolcanlogin and coalesce(r.rolvaliduntil > now(), true)
        -- An MD5 hash is sufficient for a login, and PgBouncer can't use it for SCRAM.
        and r.rolpassword like 'SCRAM-SHA-256$%'
        and r.rolname <> 'stolon_pgbouncer'
        -- Omit the roles that can become a superuser or read the server's files, and their members.
        and not exists (
          select from pg_authid privileged
          where (privileged.rolsuper or privileged.rolreplication
              or privileged.rolcreaterole and current_setting('server_version_num')::int < 160000
              or privileged.rolname in ('pg_read_server_files', 'pg_write_server_files', 'pg_execute_server_program'))
            and pg_has_role(r.oid, privileged.oid, 'member'))
    $$;
    revoke all on function stolon_pgbouncer.verifiers from public;
    grant usage on schema stolon_pgbouncer to stolon_pgbouncer;
    grant execute on function stolon_pgbouncer.verifiers to stolon_pgbouncer;
    commit;
    SQL
    set_password stolon_pgbouncer "$1"
    echo "role stolon_pgbouncer is ready"
  pgbouncer.sh: |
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
  pre-stop.sh: |
    #!/bin/bash
    # pre-stop.sh SECONDS delays a keeper's shutdown. In a rolling update it then moves the master to a pod that is already
    # updated, so that it moves only once. In any other case, or if this fails, the keeper does its own switchover.
    set -euo pipefail
    # shellcheck source=/dev/null
    . "${0%/*}/kubernetes.sh"
    # shellcheck source=/dev/null
    . "${0%/*}/sql.sh"
    sleep "$1"
    PGPASSWORD=$(</etc/stolon/passwords/superuser) # it may have changed since the pod started
    export PGPASSWORD
    [[ $(PGCONNECT_TIMEOUT=2 sql --command 'select pg_is_in_recovery()') == f ]] || exit 0
    # pods prints this pod and those with higher ordinals, which Kubernetes updates first. The Role allows no list.
    pods() {
      local n=${POD_NAME##*-}
      while api GET api/v1 "pods/${POD_NAME%-*}-$n" --fail --max-time 2 2>/dev/null; do n=$((n + 1)); done
    }
    ordinal=$(pods | jq --slurp -e '
      def ordinal: .metadata.name | split("-") | last | tonumber;
      def revision: .metadata.labels["controller-revision-hash"];
      .[0] as $self
      | [.[1:][] | select(revision != ($self | revision) and .metadata.deletionTimestamp == null)
        | select(any(.status.conditions[]?; .type == "Ready" and .status == "True")) | ordinal] | max') || exit 0
    timeout 25 stolonctl switchover --yes --timeout 10s --to "keeper$ordinal" &>/proc/1/fd/2 || true
  sentinel.sh: |
    #!/bin/bash
    # Starts the sentinel with the specification for an empty store. No sentinel replaces cluster data with it, and no
    # keeper replaces its data for it: after the loss of the store, "stolonctl status" says how to continue.
    set -euo pipefail
    trap 'exit 0' TERM
    until spec=$(stolonctl spec 2>/tmp/error); do
      if grep -q '^nil cluster data' /tmp/error; then
        exec stolon-sentinel --initial-cluster-spec /etc/stolon/spec/cluster-spec.json
      fi
      cat /tmp/error >&2
      sleep 1
    done
    # The values may be invalid after an upgrade, so an existing cluster keeps its own specification. It must not name a
    # keeper to adopt, which may have become a standby since.
    umask 077
    jq 'if .initMode == "existing" then .initMode = "new" | del(.existingConfig, .role) else . end' <<<"$spec" >/tmp/cluster-spec.json
    exec stolon-sentinel --initial-cluster-spec /tmp/cluster-spec.json
  setup.sh: |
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
  sql.sh: |
    # shellcheck shell=bash
    # Every script that opens a session sources this file. libpq's variables name the server, the role and the TLS mode.
    # These settings override those of ALTER DATABASE. With another search_path, a role that may create a function or an
    # operator could have it run with the privileges of the session. With the other settings it could make a script fail.
    export PGOPTIONS="-c search_path=pg_catalog -c role=none -c password_encryption=scram-sha-256 -c DateStyle=ISO \
    -c default_transaction_read_only=off -c statement_timeout=0 -c lock_timeout=0 -c local_preload_libraries="
    # An impostor must not get the password by asking for a weaker method. A libpq before 16 ignores PGREQUIREAUTH, but
    # channel binding has the same effect, and also prevents a relay of the login (doc/operations/ssl.md#impostors).
    export PGREQUIREAUTH=scram-sha-256
    if [[ ${PGSSLMODE:-} =~ ^(require|verify-) && ${PGHOST:-} != /* ]]; then # a socket has no TLS
      export PGCHANNELBINDING=require
    fi
    sql() { psql --no-psqlrc --no-password --quiet --tuples-only --no-align --set ON_ERROR_STOP=1 "$@"; }
    # set_password ROLE FILE sends only the verifier, so no log gets the password.
    set_password() {
      local password
      password=$(<"$2")
      printf '%s\n' "$password" "$password" | sql --command "\\password \"$1\"" 2>&1 | sed '/^Enter /d'
    }

---
# Source: stolon/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: stolon-keeper
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: keeper
    component: stolon-keeper
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [stolon-cluster-stolon]
    verbs: [get, watch, patch]
  # For label-role.sh and pre-stop.sh.
  - apiGroups: [""]
    resources: [pods]
    resourceNames:
      - stolon-keeper-0
      - stolon-keeper-1
      - stolon-keeper-2
    verbs: [get, patch]

---
# Source: stolon/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: stolon-sentinel
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: sentinel
    component: stolon-sentinel
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [stolon-cluster-stolon]
    verbs: [get, watch, patch]
  # Kubernetes can't restrict "create" to a name, so the other daemons wait until a sentinel has created the ConfigMap.
  - apiGroups: [""]
    resources: [configmaps, events]
    verbs: [create]

---
# Source: stolon/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: stolon-proxy
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: proxy
    component: stolon-proxy
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [stolon-cluster-stolon]
    verbs: [get, watch, patch]

---
# Source: stolon/templates/setup.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: stolon-setup
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [stolon-cluster-stolon]
    verbs: [get, patch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [stolon-cluster-spec]
    verbs: [get, patch]
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [stolon-keeper]
    verbs: [get]
  - apiGroups: [batch]
    resources: [jobs]
    resourceNames: [stolon-setup-55799c6]
    verbs: [patch]

---
# Source: stolon/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: stolon-keeper
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: keeper
    component: stolon-keeper
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: stolon-keeper}
subjects:
  - {kind: ServiceAccount, name: stolon-keeper}

---
# Source: stolon/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: stolon-sentinel
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: sentinel
    component: stolon-sentinel
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: stolon-sentinel}
subjects:
  - {kind: ServiceAccount, name: stolon-sentinel}

---
# Source: stolon/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: stolon-proxy
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: proxy
    component: stolon-proxy
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: stolon-proxy}
subjects:
  - {kind: ServiceAccount, name: stolon-proxy}

---
# Source: stolon/templates/setup.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: stolon-setup
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: stolon-setup}
subjects:
  - {kind: ServiceAccount, name: stolon-setup}

---
# Source: stolon/templates/keeper.yaml
# Gives each keeper a DNS name. Clients that write must use the Service of the proxies.
apiVersion: v1
kind: Service
metadata:
  name: stolon-keeper
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: keeper
    component: stolon-keeper
spec:
  clusterIP: None
  selector:
    component: stolon-keeper
    stolon-cluster: "stolon"
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}

---
# Source: stolon/templates/proxy.yaml
# Clients connect here. The proxies route them to the master; no label ever does.
apiVersion: v1
kind: Service
metadata:
  name: stolon-proxy
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: proxy
    component: stolon-proxy
spec:
  type: ClusterIP
  selector:
    component: stolon-proxy
    stolon-cluster: "stolon"
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}
    - {name: replica, port: 5433, targetPort: replica}

---
# Source: stolon/templates/proxy.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: stolon-proxy
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: proxy
    component: stolon-proxy
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      component: stolon-proxy
      stolon-cluster: "stolon"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: stolon
        app.kubernetes.io/instance: "stolon"
        stolon-cluster: "stolon"
        app.kubernetes.io/component: proxy
        component: stolon-proxy
    spec:
      serviceAccountName: stolon-proxy
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              component: stolon-proxy
              stolon-cluster: "stolon"
          matchLabelKeys: [pod-template-hash]
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    component: stolon-proxy
                    stolon-cluster: "stolon"
      terminationGracePeriodSeconds: 33
      containers:
        - name: proxy
          command: [stolon-proxy, --listen-address=0.0.0.0, --replica-port=5433]
          image: "stolon-kubernetes:pg18"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 50m
              memory: 64Mi
          ports:
            - {name: postgresql, containerPort: 5432}
            - {name: replica, containerPort: 5433}
            - {name: metrics, containerPort: 8080}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          lifecycle:
            preStop:
              exec:
                command: [sleep, "8"]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: STPROXY_METRICS_LISTEN_ADDRESS, value: ":8080"}
            - {name: STOLON_CLUSTER_NAME, value: "stolon"}
            - {name: STOLON_STORE_BACKEND, value: kubernetes}
            - {name: STPROXY_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STOLONCTL_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STPROXY_KUBE_NO_POD_ANNOTATIONS, value: "true"}
            - {name: STOLONCTL_KUBE_NO_POD_ANNOTATIONS, value: "true"}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: scripts, mountPath: /etc/stolon/scripts, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: scripts
          configMap:
            name: stolon-scripts
            defaultMode: 365 # 0555

---
# Source: stolon/templates/sentinel.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: stolon-sentinel
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: sentinel
    component: stolon-sentinel
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      component: stolon-sentinel
      stolon-cluster: "stolon"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: stolon
        app.kubernetes.io/instance: "stolon"
        stolon-cluster: "stolon"
        app.kubernetes.io/component: sentinel
        component: stolon-sentinel
    spec:
      serviceAccountName: stolon-sentinel
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              component: stolon-sentinel
              stolon-cluster: "stolon"
          matchLabelKeys: [pod-template-hash]
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    component: stolon-sentinel
                    stolon-cluster: "stolon"
      terminationGracePeriodSeconds: 33
      containers:
        - name: sentinel
          command: [/etc/stolon/scripts/sentinel.sh]
          image: "stolon-kubernetes:pg18"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 50m
              memory: 64Mi
          ports:
            - {name: metrics, containerPort: 8080}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          lifecycle:
            preStop:
              exec:
                command: [sleep, "8"]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: STSENTINEL_METRICS_LISTEN_ADDRESS, value: ":8080"}
            - {name: STOLON_CLUSTER_NAME, value: "stolon"}
            - {name: STOLON_STORE_BACKEND, value: kubernetes}
            - {name: STSENTINEL_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STOLONCTL_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STSENTINEL_KUBE_NO_POD_ANNOTATIONS, value: "true"}
            - {name: STOLONCTL_KUBE_NO_POD_ANNOTATIONS, value: "true"}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: scripts, mountPath: /etc/stolon/scripts, readOnly: true}
            - {name: spec, mountPath: /etc/stolon/spec, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: scripts
          configMap:
            name: stolon-scripts
            defaultMode: 365 # 0555
        - name: spec
          configMap: {name: stolon-cluster-spec}

---
# Source: stolon/templates/keeper.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: stolon-keeper
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: keeper
    component: stolon-keeper
spec:
  replicas: 3
  serviceName: stolon-keeper
  # A standby is not ready without its master, so it must not hold up the start of the master's pod.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      component: stolon-keeper
      stolon-cluster: "stolon"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: stolon
        app.kubernetes.io/instance: "stolon"
        stolon-cluster: "stolon"
        app.kubernetes.io/component: keeper
        component: stolon-keeper
    spec:
      serviceAccountName: stolon-keeper
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              component: stolon-keeper
              stolon-cluster: "stolon"
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    component: stolon-keeper
                    stolon-cluster: "stolon"
      terminationGracePeriodSeconds: 120
      containers:
        - name: keeper
          command: [/etc/stolon/scripts/keeper.sh]
          image: "stolon-kubernetes:pg18"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
          ports:
            - {name: postgresql, containerPort: 5432}
            - {name: peer, containerPort: 5490}
            - {name: metrics, containerPort: 8080}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
            # A rolling update or a drain waits until the sentinel has seen a restarted standby, which may be the next master.
            # With minReadySeconds instead, an update would delete all pods at once that have only just become ready.
            successThreshold: 4
          lifecycle:
            preStop:
              exec:
                command: [/etc/stolon/scripts/pre-stop.sh, "3"]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: STKEEPER_METRICS_LISTEN_ADDRESS, value: ":8080"}
            - {name: STOLON_CLUSTER_NAME, value: "stolon"}
            - {name: STOLON_STORE_BACKEND, value: kubernetes}
            - {name: STKEEPER_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STOLONCTL_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STKEEPER_KUBE_NO_POD_ANNOTATIONS, value: "true"}
            - {name: STOLONCTL_KUBE_NO_POD_ANNOTATIONS, value: "true"}
            # The locale of a new cluster. Its sort order is the same in every version of the image.
            - {name: LANG, value: C.UTF-8}
            - {name: STKEEPER_DATA_DIR, value: /stolon-data}
            - {name: STKEEPER_SWITCHOVER_ON_STOP, value: "true"}
            - {name: STKEEPER_PG_LISTEN_ADDRESS, value: $(POD_IP)}
            - {name: STKEEPER_PG_SU_USERNAME, value: "postgres"}
            - {name: STKEEPER_PG_SU_AUTH_METHOD, value: scram-sha-256}
            - {name: STKEEPER_PG_SU_PASSWORDFILE, value: /etc/stolon/passwords/superuser}
            - {name: STKEEPER_PG_REPL_USERNAME, value: "replication"}
            - {name: STKEEPER_PG_REPL_AUTH_METHOD, value: scram-sha-256}
            - {name: STKEEPER_PG_REPL_PASSWORDFILE, value: /etc/stolon/passwords/replication}
            - {name: PGHOST, value: /tmp}
            - {name: PGUSER, value: "postgres"}
            - {name: PGDATABASE, value: postgres}
            - {name: PGPASSFILE, value: /tmp/pgpass}
            - {name: PSQL_HISTORY, value: /tmp/psql_history}
            - {name: STKEEPER_ROLE_HOOK, value: /etc/stolon/scripts/label-role.sh}
            - {name: STKEEPER_HOOK_TIMEOUT, value: 15s}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: scripts, mountPath: /etc/stolon/scripts, readOnly: true}
            - {name: data, mountPath: /stolon-data}
            - {name: shm, mountPath: /dev/shm}
            - {name: passwords, mountPath: /etc/stolon/passwords, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: scripts
          configMap:
            name: stolon-scripts
            defaultMode: 365 # 0555
        - name: passwords
          secret:
            secretName: "stolon-passwords"
            defaultMode: 288 # 0440
            items:
              - {key: "superuser", path: superuser}
              - {key: "replication", path: replication}
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: "256Mi"}
  # Kubernetes keeps these claims when the StatefulSet is scaled down or deleted.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: "10Gi"

---
# Source: stolon/templates/store-protection.yaml
# A finalizer would block the deletion of the namespace. The policy selects by label and not by namespace, so that the
# generated manifests can be applied to any.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: stolon.default.stolon
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
spec:
  failurePolicy: Ignore
  matchConstraints:
    objectSelector:
      matchLabels:
        component: stolon-store
        stolon-cluster: "stolon"
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [configmaps], operations: [DELETE]}
  validations:
    - expression: namespaceObject.status.phase == "Terminating"
      reason: Forbidden
      message: >-
        this ConfigMap has the state of a stolon cluster, which serves no clients without it.
        To delete it anyway, first remove its label "component"

---
# Source: stolon/templates/store-protection.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: stolon.default.stolon
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
spec:
  policyName: stolon.default.stolon
  validationActions: [Deny]
---
# Source: stolon/templates/passwords.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: stolon-passwords
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded

---
# Source: stolon/templates/passwords.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: stolon-passwords
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]

---
# Source: stolon/templates/passwords.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: stolon-passwords
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: stolon-passwords}
subjects:
  - {kind: ServiceAccount, name: stolon-passwords}

---
# Source: stolon/templates/passwords.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: stolon-passwords-55799c6
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: 900
  ttlSecondsAfterFinished: 10
  template:
    metadata:
      labels:
        app.kubernetes.io/name: stolon
        app.kubernetes.io/instance: "stolon"
        stolon-cluster: "stolon"
        app.kubernetes.io/component: passwords
    spec:
      serviceAccountName: stolon-passwords
      restartPolicy: OnFailure
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: create-passwords
          image: "stolon-kubernetes:pg18"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 50m
              memory: 64Mi
          env:
            - {name: CLUSTER_NAME, value: "stolon"}
            - {name: SECRET_NAME, value: "stolon-passwords"}
            - {name: SUPERUSER_KEY, value: "superuser"}
            - {name: REPLICATION_KEY, value: "replication"}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: APP_SECRET_NAME, value: "stolon-app"}
            - {name: APP_DATABASE, value: "app"}
            - {name: APP_USER, value: "app"}
            - {name: APP_HOST, value: stolon-proxy.$(POD_NAMESPACE).svc}
            - {name: APP_PORT, value: "5432"}
          command:
            - bash
            - -c
            - |
              # shellcheck shell=bash
              # api METHOD GROUP RESOURCE [ARGUMENT...] calls the Kubernetes API in the pod's namespace, and prints the response.
              # The arguments are passed to curl. The token doesn't appear in those of any process.
              api() {
                local account=/var/run/secrets/kubernetes.io/serviceaccount host=$KUBERNETES_SERVICE_HOST type=json
                [[ $host != *:* ]] || host="[$host]"
                [[ $1 != PATCH ]] || type=merge-patch+json
                curl --silent --show-error --max-time 30 --cacert $account/ca.crt --request "$1" \
                  --header @<(printf 'Authorization: Bearer %s\n' "$(<$account/token)") --header "Content-Type: application/$type" \
                  "${@:4}" "https://$host:$KUBERNETES_SERVICE_PORT/$2/namespaces/$(<$account/namespace)/$3"
              }
              # shellcheck shell=bash
              # Creates the Secrets $SECRET_NAME, $PGBOUNCER_SECRET_NAME and $APP_SECRET_NAME, if set, with random passwords.
              # An existing Secret is never read or changed. It runs after kubernetes.sh.
              set -euo pipefail
              password() { od -An -N24 -tx1 /dev/urandom | tr -d ' \n'; }
              # create NAME DATA creates a Secret. DATA is an expression of jq, in which each "input" is a new password.
              create() {
                local response status
                response=$(printf '"%s" ' "$(password)" "$(password)" |
                  jq -n --arg name "$1" '{metadata: {name: $name, labels: {"stolon-cluster": env.CLUSTER_NAME}}}'" | .stringData = ($2)" |
                  api POST api/v1 secrets --data-binary @- --write-out '%{http_code}')
                status=${response: -3}
                case $status in
                2??) echo "created Secret $1" ;;
                409) echo "Secret $1 exists and is kept" ;;
                *)
                  echo "create Secret $1: HTTP status $status: $(grep -o '"message":.*' <<<"$response")" >&2
                  exit 1
                  ;;
                esac
              }
              [[ -z ${SECRET_NAME:-} ]] || create "$SECRET_NAME" '{(env.SUPERUSER_KEY): input, (env.REPLICATION_KEY): input}'
              [[ -z ${PGBOUNCER_SECRET_NAME:-} ]] || create "$PGBOUNCER_SECRET_NAME" '{password: input}'
              [[ -z ${APP_SECRET_NAME:-} ]] || create "$APP_SECRET_NAME" '
                {username: env.APP_USER, password: input, host: env.APP_HOST, port: env.APP_PORT, dbname: env.APP_DATABASE}
                | .uri = "postgresql://\(.username):\(.password)@\(.host):\(.port)/\(.dbname)"
                | if env.APP_SSLMODE then .uri += "?sslmode=\(env.APP_SSLMODE)" else . end'

---
# Source: stolon/templates/setup.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: stolon-setup-55799c6
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: setup
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: 3600
  # While the Job exists, "kubectl apply" can't return to its values. If it fails, it raises this time to keep its log.
  ttlSecondsAfterFinished: 10
  backoffLimit: 3
  podFailurePolicy:
    rules:
      - {action: FailJob, onExitCodes: {operator: In, values: [10]}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: stolon
        app.kubernetes.io/instance: "stolon"
        stolon-cluster: "stolon"
        app.kubernetes.io/component: setup
    spec:
      serviceAccountName: stolon-setup
      restartPolicy: Never
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: setup
          command: [/etc/stolon/scripts/setup.sh]
          image: "stolon-kubernetes:pg18"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 50m
              memory: 64Mi
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: STSENTINEL_METRICS_LISTEN_ADDRESS, value: ":8080"}
            - {name: STOLON_CLUSTER_NAME, value: "stolon"}
            - {name: STOLON_STORE_BACKEND, value: kubernetes}
            - {name: STSENTINEL_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STOLONCTL_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STSENTINEL_KUBE_NO_POD_ANNOTATIONS, value: "true"}
            - {name: STOLONCTL_KUBE_NO_POD_ANNOTATIONS, value: "true"}
            - {name: PGHOST, value: stolon-proxy}
            - {name: PGPORT, value: "5432"}
            - {name: PGUSER, value: "postgres"}
            - {name: PGDATABASE, value: postgres}
            - {name: PGCONNECT_TIMEOUT, value: "10"}
            - {name: PGSSLMODE, value: prefer}
            - {name: RELEASE, value: "stolon"}
            - {name: REVISION, value: "55799c6"}
            - {name: APP_DATABASE, value: "app"}
            - {name: APP_USER, value: "app"}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: scripts, mountPath: /etc/stolon/scripts, readOnly: true}
            - {name: spec, mountPath: /etc/stolon/spec, readOnly: true}
            - {name: passwords, mountPath: /etc/stolon/passwords, readOnly: true}
            - {name: application, mountPath: /etc/stolon/application, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: scripts
          configMap:
            name: stolon-scripts
            defaultMode: 365 # 0555
        - name: passwords
          secret:
            secretName: "stolon-passwords"
            defaultMode: 288 # 0440
            items:
              - {key: "superuser", path: superuser}
              - {key: "replication", path: replication}
        - name: spec
          configMap: {name: stolon-cluster-spec}
        - name: application
          secret:
            secretName: "stolon-app"
            defaultMode: 288 # 0440
            items: [{key: password, path: password}]


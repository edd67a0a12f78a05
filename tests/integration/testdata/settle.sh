set -euo pipefail
export PGOPTIONS='-c search_path=pg_catalog -c role=none' LC_ALL=C
: "${uid:?}" "${sub:?}" "${to:?}" && cd "${data:?}"
refuse() { echo "REFUSED: $*" >&2; exit 1; }
publisher() { # DATABASE QUERY reads the stopped master's data in single-user mode, which admits no client.
	runuser -u postgres -- "$(cut -d ' ' -f 1 postgres/postmaster.opts)" --single -j -D postgres -c exit_on_error=on \
		-c search_path=pg_catalog -c statement_timeout=0 -c log_min_messages=fatal -- "$1" \
		<<<"copy ($2) to program 'cat >&3'" 3>&1 >/dev/null
}
subscriber() { # DATABASE STATEMENTS
	"$new/psql" -XAtq -v ON_ERROR_STOP=1 "$to dbname='${1//\'/\\\'}'" <<<"$2"
}

# 1. Verify that every table is subscribed, and that the slots have no change that the subscriber has not applied.
master=$(stolonctl clusterdata read | jq -r .cluster.status.master)
[ "$(jq -r .UID dbstate)" = "$master" ] || refuse "the data in $data is not that of the master"
keeper=$(subscriber postgres "select pg_read_file(current_setting('data_directory') || '/../keeperstate')" | jq -r .UID)
[ "$keeper" = "$uid" ] || refuse "the subscriber's keeper is $keeper, not $uid"
timeline=$(subscriber postgres "select left(pg_walfile_name(pg_current_wal_lsn()), 8)")
databases=$(publisher template1 "select datname from pg_database where datname <> 'template0'")
tables="select nspname, relname from pg_class c join pg_namespace n on n.oid = relnamespace"
subscription="pg_subscription s join pg_database d on d.oid = subdbid and datname = current_database() and subname = '$sub'"
subscribed=()
while IFS= read -r db; do
	all=$(publisher "$db" "$tables where c.oid >= 16384 and relkind = 'r' and relpersistence = 'p'" | sort)
	ready=$(subscriber "$db" "copy ($tables, pg_subscription_rel, $subscription
		where srrelid = c.oid and srsubid = s.oid and srsubstate = 'r' and subenabled) to stdout" | sort)
	missing=$(comm -23 <(echo "$all") <(echo "$ready") | tr '\t' .)
	[ -z "$missing" ] || refuse "database $db has tables that are not replicated: $missing"

	progress=$(subscriber "$db" "select subslotname,
		coalesce(pg_replication_origin_progress('pg_' || s.oid, true), '0/0') from $subscription")
	[ -n "$progress" ] || continue
	# The slot no longer has the changes that a former master has confirmed. The subscriber of "back" has no standby.
	[ "$sub" = back ] || [ "$(subscriber "$db" "select obj_description(s.oid, 'pg_subscription') from $subscription")" = "$timeline" ] ||
		refuse "the subscriber's master has changed since database $db was subscribed; its timeline is now $timeline"
	# The first, limited read avoids decoding all of a long backlog.
	unapplied=$(publisher "$db" "select xid from unnest(array[100000, null]) as most, lateral (
		select xid from pg_logical_slot_peek_binary_changes('${progress%|*}', null, most, 'proto_version', '1', 'publication_names', '$sub')
		group by xid having max(lsn) > '${progress#*|}' and bool_or(chr(get_byte(data, 0)) in ('I', 'U', 'D', 'T'))) t limit 1")
	[ -z "$unapplied" ] || refuse "database $db has changes that have not arrived"
	subscribed+=("$db")
done <<<"$databases"

# 2. Retain all later changes for the old version.
[ "$sub" = back ] || for db in "${subscribed[@]}"; do
	subscriber "$db" "select 'back_' || oid as slot from pg_database where datname = current_database() \gset
		select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = :'slot';
		set client_min_messages = warning; drop publication if exists back; create publication back for all tables;
		select pg_create_logical_replication_slot(:'slot', 'pgoutput')" >/dev/null
done

# 3. Create the cluster again from the subscriber's data, which must not use the publisher's archive.
stolonctl spec | jq '.initMode = "existing" | .existingConfig = {keeperUID: env.uid}
	| del(.resyncConfig, .pgParameters.archive_command, .pgParameters.restore_command)
	| if .pgParameters.archive_mode then .pgParameters.archive_mode = "off" else . end' | stolonctl init --yes --file -

# 4. End the replication. The publisher is down, so its slots can't be dropped.
for db in "${subscribed[@]}"; do
	subscriber "$db" "alter subscription $sub disable; alter subscription $sub set (slot_name = none); drop subscription $sub"
done
echo "Everything has arrived. Continue with the next step."

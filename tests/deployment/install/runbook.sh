# The part that follows doc/operations/runbook.md on the playbook's cluster. machines.sh has its procedures for machines.
# Sourced by ./run.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./run and hosts.sh set them
# shellcheck disable=SC2317 # within calls the conditions

# check_import imports the dump of a server on which stolon's roles have other passwords and attributes.
check_import() {
	local roles="select rolpassword, rolreplication, rolsuper from pg_authid where rolname in ('postgres', 'replication') order by rolname" before
	before=$(sql db1 "$roles")
	on db1 <<END >/dev/null
set -e
cd /
pg_createcluster --start --port 6000 $postgres_version old
runuser -u postgres -- psql -p 6000 -v ON_ERROR_STOP=1 -c "alter role postgres password 'old'" -c "create role replication password 'old'" \\
	-c 'create role replication_admin' -c 'create database crm owner replication_admin' -c "create table imported as select 'ALTER ROLE postgres x' as line"
runuser -u postgres -- pg_dumpall -p 6000 >/root/all.sql
pg_dropcluster --stop $postgres_version old
END
	operation "Import a pg_dumpall"
	[ "$(sql db1 "$roles")" = "$before" ] || die "the import has changed stolon's roles"
	[ "$(sql db1 "select line, datdba::regrole from imported, pg_database where datname = 'crm'")" = "ALTER ROLE postgres x|replication_admin" ] ||
		die "the import is incomplete"
}

# check_undone_init empties the cluster by mistake. It needs the table t.
check_undone_init() {
	local rows
	# Only a synchronous standby takes over, and a switchover is refused while a proxy seems silent.
	# Proxies that were stopped while the store was down could not record their shutdown.
	echo "stolonctl update --patch '{\"maxSynchronousStandbys\": 2}'" | on db1
	to_db1() { [ "$(master db1)" = db1 ] || echo 'stolonctl switchover --yes --to db1' | on db1; }
	within 120 "db1 is the master" to_db1
	within 120 "all is well" healthy
	rows=$(sql db2 "select count(*) from t")
	on db1 <<'END'
/etc/cron.daily/stolon-clusterdata
rm -rf /var/lib/stolon/postgres.aside*
install -d -o postgres /var/lib/stolon/postgres.aside # as if an earlier incident had left it
stolonctl init --yes --replace --patch '{}'
END
	emptied() { [ "$(sql db2 "select to_regclass('t') is null")" = t ] && echo 'test -e /var/lib/stolon/postgres.aside.2' | on db1 && healthy; }
	within 180 "a cluster is emptied by mistake" emptied
	operation "Undo an init"
	[ "$(sql db2 "select count(*) from t")" = "$rows" ] || die "rows are lost"
}

# check_recovery_without_copy loses the store after a change of master, so that the keeper must not be guessed.
check_recovery_without_copy() {
	local last rows before advice
	echo 'stolonctl switchover --yes' | on db1
	within 120 "all is well" healthy
	last=$(master db1)
	rows=$(sql db1 "insert into t values (2); select count(*) from t")
	# check_undone_init has set maxSynchronousStandbys, which is not in the inventory.
	settings() { on db1 <<<"stolonctl spec | jq -S 'del(.initMode, .newConfig, .existingConfig, .maxSynchronousStandbys)'"; }
	before=$(settings)

	EDIT='/^stolonctl clusterdata write/d' page operations/runbook.md "Restore the cluster data"
	page operations/runbook.md "Recover without a copy"
	lists_all() { status_json db1 | grep -E 'Keepers with data: \w+ \w+ \w+;'; }
	within 60 "status lists all keepers" lists_all
	advice=$(echo 'stolonctl status' | on db1 | grep -o "stolonctl init --patch '[^']*'")
	echo "$advice --yes" | on db1
	within 180 "the cluster is adopted" healthy
	playbook
	[ "$(master db1)" = "$last" ] || die "status has not named $last: $advice"
	[ "$(sql db2 "select count(*) from t")" = "$rows" ] || die "rows are lost"
	diff <(echo "$before") <(settings) || die "the spec has changed"
}

part_runbook() {
	prepare_controller 13
	playbook
	sql db1 "create table t as select 1 as n"
	operation "Open psql"
	operation "Change a parameter"
	[ "$(sql db1 'show max_connections')" = 300 ] || die "the parameter has not changed"
	check_import

	# shellcheck disable=SC2016 # a heading
	page operations/troubleshooting.md '`No process has written to the store`'
	within 60 "etcd is compacted, and all is well" healthy
	operation "Work on PostgreSQL by hand"
	before=$(certificate)
	operation "Renew the certificates"
	renewed() { [ "$(certificate)" != "$before" ]; }
	within 30 "PostgreSQL shows the new certificate" renewed

	page operations/runbook.md "Try a restore"
	echo 'tar -tzf /backup/base/base.tar.gz PG_VERSION' | on db1 >/dev/null || die "there is no base backup"

	echo 'systemctl stop stolon-keeper; mount -t tmpfs -o mode=700,uid=postgres,gid=postgres disk /var/lib/stolon' | on db3
	operation "Replace a disk"
	operation "Stop everything"

	for host in $hosts; do echo /etc/cron.daily/stolon-clusterdata | on "$host"; done
	operation "Restore the cluster data"

	check_undone_init
	check_recovery_without_copy

	o=$(other "$(master db1)")
	echo 'apt-get purge -y stolon-keeper stolon-sentinel stolon-proxy stolonctl' | on "$o" >/dev/null 2>&1 || die "the packages could not be purged on $o"
	echo 'test -s /var/lib/stolon/postgres/PG_VERSION && test -s /etc/stolon/tls/postgres.key && ! pgrep -u postgres' | on "$o" || die "purging touched data or left PostgreSQL running on $o"
	say "seen: purged packages leave the data"
}

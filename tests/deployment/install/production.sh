# The parts that test the playbook's options, patch.yml and the restores. Sourced by ./run.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./run and hosts.sh set them
# shellcheck disable=SC2317 # within calls the conditions
# shellcheck disable=SC2016 # the hosts expand the variables

backups=doc/operations/pitr.md
s3_address=10.77.0.41 # start_host calls it s3.example.com

# start_s3 runs an S3 server on the controller, with an address of its own and a certificate of the cluster's authority.
start_s3() {
	need_tool s3 .
	docker cp .test/bin/s3 "$net-controller:/usr/local/bin/s3" >/dev/null
	quiet control <<'END'
files=$PWD/examples/ansible/roles/stolon/files
cd ~/cluster/secrets
$files/sign ca 1 s3 DNS:s3.example.com postgres
sudo systemd-run --unit s3 --same-dir s3 s3.example.com 443 backups s3/postgres.crt s3/postgres.key
openssl rand -hex 10 >../s3-key
openssl rand -hex 20 >../s3-key-secret
END
	connect_s3
}
connect_s3() { on controller <<<"ip address add $s3_address/32 dev eth0"; }
disconnect_s3() { on controller <<<"ip address del $s3_address/32 dev eth0"; }

add_monitoring_and_pgbouncer() {
	extend_inventory "$(block "$manual" stolon_monitoring:)"
	extend_inventory "$(block "$manual" stolon_pgbouncer:)"
}

# want_no_warning requires that doctor has only notes. The hosts share one disk, whose latency is not the role's matter.
want_no_warning() {
	local findings
	findings=$(on db1 <<<"stolonctl doctor --format json | jq -c '.findings | map(select(.severity != \"note\" and .code != \"store-slow\"))'")
	[ "$findings" = '[]' ] || die "doctor finds: $findings"
	say "seen: doctor has no warning"
}

backup_count() { on db1 <<<"stolon-backup info --output=json | jq '.[0].backup | length'"; }

want_complete_cluster() {
	[ "$(backup_count)" -ge 1 ] || die "there is no backup"
	want_no_warning
	playbook
	want_no_change
	say "seen: a second run changes nothing"
}

check_added_options() {
	start_s3
	add_monitoring_and_pgbouncer
	extend_inventory "$(block $backups repo1-type:)"
	extend_inventory $'      repo1-s3-uri-style: path\n      repo1-storage-ca-file: /etc/stolon/tls/ca.crt\n      repo1-cipher-typ: none'
	playbook_stops "invalid option 'repo1-cipher-typ'"
	edit_inventory /cipher-typ/d

	playbook -vvv --diff
	CONTROLLER='' page operations/pitr.md "Making backups"
	want_complete_cluster
	want_all_rows
	check_secrecy
}

# as_shop prints a script for app1 that runs a command as the application, through the port $1.
as_shop() {
	echo "export PGHOST=localhost PGPORT=$1 PGUSER=shop PGSSLMODE=verify-full PGSSLROOTCERT=/etc/stolon/tls/ca.crt"
	echo "export PGPASSWORD=$(control <<<'cat ~/cluster/secrets/shop.password')"
	echo "$2"
}

check_pgbouncer() {
	local password
	password=$(control <<<'cat ~/cluster/secrets/superuser.password')
	as_shop 6432 'psql -c "" </dev/null' | on "$1" || die "PgBouncer on $1 doesn't admit the application"
	! as_shop 6432 'PGSSLMODE=disable psql -c "" </dev/null' | on "$1" 2>/dev/null || die "PgBouncer admits a client without TLS"
	! as_shop 6432 "PGPASSWORD=$password psql -U postgres -c '' </dev/null" | on "$1" 2>/dev/null || die "PgBouncer admits the superuser"
	[ "$(on "$1" <<<'cut -d " " -f 1 /run/stolon-pgbouncer/userlist.txt')" = '"shop"' ] || die "PgBouncer has other verifiers than the application's"
	say "seen: PgBouncer on $1 admits only the application, and only with TLS"
}

# measure runs a command while two clients on app1 write, one through PgBouncer and one through the proxy alone.
measure() {
	local port result drill
	drill=$(block "$manual" port=6432)
	for port in 6432 5432; do
		sql db1 "select 1 from pg_database where datname = 'drill$port'" | grep -q '' || sql db1 "create database drill$port owner shop"
		as_shop $port "PGDATABASE=drill$port ${drill/6432/$port} >/run/drill$port 2>&1 </dev/null & echo \$! >/run/drill$port.pid" | on app1
		within 60 "the client of port $port writes" docker exec "$net-app1" grep -q ^Writing /run/drill$port
	done
	"${@:2}"
	for port in 6432 5432; do
		result=$(on app1 <<<"pid=\$(cat /run/drill$port.pid); kill \$pid; timeout 150 tail --pid \$pid -f /dev/null; cat /run/drill$port")
		say "measured: $1, port $port: $(grep -E 'longest|error' <<<"$result" | paste -sd ';')"
		[[ $result = *"no acknowledged row is missing"* ]] || die "the client of port $port has lost rows: $result"
		case $port in
		6432) [[ $result = *"there was no error"* ]] || die "the client of PgBouncer has seen errors: $result" ;;
		5432) [[ $result = *"error: "* ]] || die "the client without PgBouncer has seen no change of master: $result" ;;
		esac
	done
}

boot_ids() { for host in $hosts; do on "$host" <<<'cat /proc/sys/kernel/random/boot_id'; done; }
patch() { PLAYBOOK=patch.yml playbook "$@"; }
switch_over() { on db1 <<<'stolonctl switchover --yes && stolonctl wait' >/dev/null; }

want_no_updates() {
	local host
	for host in $hosts; do
		! on "$host" <<<'apt-get upgrade --simulate' | grep ^Inst || die "$host has updates left"
		[ "$(on "$host" <examples/ansible/roles/stolon/files/postgresql-is-outdated)" = no ] || die "PostgreSQL on $host runs replaced files"
	done
}

# changed_by prints the machines that the task $1 has changed, in the order of the playbook's output.
changed_by() { grep -A 1 ": $1\]" <<<"$output" | sed -n 's/^changed: \[\(.*\)\]$/\1/p'; }
switchovers() { changed_by 'Switch over'; }

# want_master_last requires one switchover, on the machine that was rebooted last, which is $1.
want_master_last() {
	[ "$(switchovers) $(changed_by Reboot | tail -n 1)" = "$(rename <<<"$1 $1")" ] ||
		die "the master's machine $1 was not the last, or had no switchover"
}

check_pauses() {
	local host before first_master
	measure "a switchover" switch_over
	measure "a parameter that needs a restart" operation "Change a parameter"

	for host in $hosts; do offer_security_updates "$host"; done
	[ "$(master db1)" != db3 ] || switch_over # or the inventory's order would be right by chance
	sql db1 'create unlogged table cache as select 1 n'
	PLAYBOOK=patch.yml playbook_stops "postgres.public.cache" -e stolon_reboot=true
	want_no_change
	sql db1 'drop table cache'

	before=$(boot_ids) first_master=$(master db1)
	measure "patch.yml with reboots" patch "$(block doc/operations/runbook.md patch.yml | sed 's/.*patch.yml //')"
	want_master_last "$first_master"
	! boot_ids | grep -qF "$before" || die "a machine has not rebooted"
	want_no_updates
}

# start_prometheus follows the manual, but shortens the time for which each condition must last.
# examples/monitoring/alerts_test.yaml tests those times.
start_prometheus() {
	quiet on controller <<<'apt-get install -y --no-install-recommends prometheus'
	page getting-started/install.md Monitoring
	on controller <<END
cd /etc/prometheus
sed -i 's/for: .*/for: 10s/' alerts.yaml backup_alerts.yaml
printf '%s\n' 'global: {evaluation_interval: 5s}' '$(block "$manual" file_sd_configs)' >prometheus.yml
systemctl restart prometheus
END
	has_targets() { [ "$(query 'up == 1' | wc -l)" = 16 ]; }
	within 60 "Prometheus reaches all daemons, etcd and the node exporters" has_targets
}

query() { docker exec "$net-controller" promtool query instant http://127.0.0.1:9090 "$1"; }
alerts() { query "count by (alertname) (ALERTS{$1})" | sed -n 's/.*"\(.*\)".*/\1/p' | sort | paste -sd ' '; }
fires() { [[ $(alerts 'alertstate="firing"') = *$1* ]]; }
only_fires() { [ "$(alerts 'alertstate="firing"')" = "$1" ]; }

# has_no_alert also excludes pending alerts, and requires that the rules have been evaluated with all metrics.
has_no_alert() {
	[ -z "$(alerts '')" ] && query 'count(count_over_time(up[20s]) >= 3 and min_over_time(up[20s]) == 1) == count(up)' | grep -q '=>'
}

check_alerts() {
	local standby
	within 120 "no alert fires on the healthy cluster" has_no_alert
	standby=$(other "$(master db1)")

	on "$standby" <<<'systemctl stop stolon-keeper'
	within 90 "the alert for a dead keeper fires, and no other" only_fires StolonDaemonDown
	on "$standby" <<<'systemctl start stolon-keeper'

	on "$standby" <<<'systemctl stop etcd'
	within 120 "the alert for a dead member of etcd fires, and no other" only_fires StolonStoreMemberDown
	PLAYBOOK=patch.yml playbook_stops "is not healthy" -e stolon_reboot=true -e stolon_timeout=5
	want_no_change
	on "$standby" <<<'systemctl start etcd'
	within 120 "all is well again" healthy
}

# check_drill cuts the master's power during the manual's last step, and leaves that machine off, in failed_host.
check_drill() {
	local drill result
	failed_host=$(master db1)
	result=$(mktemp)
	control <<<"$(block "$manual" 'drill --observe')" >"$result" 2>&1 &
	drill=$!
	within 60 "the drill writes" grep -q ^Writing "$result"
	docker kill "$net-$failed_host" >/dev/null
	wait $drill || die "the drill has failed: $(cat "$result")"
	sed -n '/^Writing/,$p' "$result"
	grep -q 'writes paused for' "$result" || die "the drill has seen no failover"
	rm "$result"
}

as_owner() { on "$1" <<<"stolon-psql -qAt -d shop -c 'set role shop' -c \"$2\" </dev/null"; }
scratch_orders() { on db3 <<<"stolon-psql -h /var/lib/stolon-scratch -At -d shop -c \"select string_agg(n::text, ',' order by n) from orders\" </dev/null"; }
production_orders() { as_owner db1 "select string_agg(n::text, ',' order by n) from orders"; }

# is_archived succeeds when the archive has the WAL file $1.
is_archived() { [[ ! $(on db1 <<<"stolon-backup info --output=json | jq -r '.[0].archive[-1].max'") < $1 ]]; }
await_archive() { within 200 "$1" is_archived "$(sql db1 'select pg_walfile_name(pg_current_wal_lsn() - 1)')"; }

# check_outage lets the master fail while the S3 server is unreachable. It sets moment to a time between the orders 2 and 3.
check_outage() {
	as_owner db1 'create table orders as select 1 as n'
	disconnect_s3
	as_owner db1 'insert into orders values (2)'
	sql db1 'select pg_switch_wal()' >/dev/null
	check_drill
	docker start "$net-$failed_host" >/dev/null
	within 60 "the alert for the failover fires" fires StolonFailover
	within 180 "the alert for failing archiving fires" fires StolonArchiverFails
	moment=$(sql "$(other "$failed_host")" 'select now()')
	as_owner "$(other "$failed_host")" 'insert into orders values (3)'

	connect_s3
	within 240 "all is well after the outage" healthy
	await_archive "the archive has caught up without a command"
}

# restore_scratch follows the manual up to the removal, for the time $1, and requires the orders $2.
restore_scratch() {
	EDIT="s/'2026-01-31 12:00:00+00'/${1:+\"$1\"}/; s/^sudo stolon-restore --remove/:/" page operations/pitr.md "Restoring into a scratch cluster"
	[ "$(scratch_orders)" = "$2" ] || die "the scratch cluster of '$1' has the orders $(scratch_orders), want $2"
	! on db3 <<<"stolon-psql -h /var/lib/stolon-scratch -c \"copy (select) to program 'ls /var/lib/stolon/postgres || ls /proc/$(postmaster db3)/cwd/'\" </dev/null" 2>/dev/null ||
		die "the scratch cluster can access production's data"
	say "seen: the scratch cluster of '${1:-the latest state}' has the orders $2"
}
remove_scratch() { on db3 <<<'sudo stolon-restore --remove'; }

timelines() { on db1 <<<"runuser -u postgres -- pgbackrest repo-ls --recurse archive" | sed -n 's|.*/\([0-9A-F]\{8\}\).*|\1|p' | sort -u; }

check_scratch_restores() {
	local before quiet_moment
	before="$(postmasters) $(timelines)"
	quiet_moment=$(sql db1 'select now()')
	restore_scratch "$moment" 1,2
	on db3 <<<"stolon-psql -h /var/lib/stolon-scratch -qAt -d shop -c 'delete from orders' -c 'select pg_switch_wal()' </dev/null" >/dev/null
	remove_scratch

	# No client has committed since then.
	on "$(master db1)" <<<'systemctl start stolon-backup-heartbeat'
	await_archive "the idle database has archived a commit"
	restore_scratch "$quiet_moment" 1,2,3
	remove_scratch

	[ "$(postmasters) $(timelines)" = "$before" ] || die "a restore has restarted production, or written to its archive"
	[ "$(production_orders)" = 1,2,3 ] || die "a restore has changed production"
}

check_loss_of_all_machines() {
	boot_managed db1 db2 db3
	playbook_stops "already has the stanza 'main'"
	extend_inventory "$(block $backups stolon_restore:)"
	page operations/pitr.md "After the loss of all machines"
	[ "$(production_orders)" = 1,2,3 ] || die "the restored cluster has the orders $(production_orders)"
	[ "$(backup_count)" = 1 ] || die "the restored cluster has no backup"
	want_no_warning
	is_served() { as_shop 6432 'psql -c "select from orders" </dev/null' | on app1; }
	within 60 "the application is served again" is_served
}

check_missing_backup() {
	local master host
	within 120 "no alert fires on the restored cluster" has_no_alert
	master=$(master db1)
	on "$master" <<<'cd /; for command in stop "stanza-delete --force" start; do runuser -u postgres -- pgbackrest --stanza=main2 $command; done; stolon-backup stanza-create'
	for host in $hosts; do on "$host" <<<'systemctl start stolon-backup-heartbeat'; done
	within 90 "the alert for a missing backup fires" fires StolonBackupMissing
	on "$master" <<<'systemctl start stolon-backup' # as the timer does
	within 90 "the schedule has made up for the backup" has_no_alert
}

part_production() {
	prepare_controller 13
	boot_managed app1
	add_application_machine
	playbook
	start_writer
	check_added_options
	stop_writer
	check_pgbouncer db2
	check_pgbouncer app1
	start_prometheus
	check_pauses
	check_alerts
	check_outage
	check_scratch_restores
	check_loss_of_all_machines
	check_missing_backup
}

# check_minor_release makes the first machine the master while it installs its updates, as a failover could.
check_minor_release() {
	local host before
	for host in $hosts; do offer_security_updates "$host"; done
	[ "$(master db1)" != db1 ] || switch_over
	before=$(sql db1 'show server_version')
	on db1 <<<"echo 'DPkg::Post-Invoke {\"rm /etc/apt/apt.conf.d/switch; stolonctl switchover --yes --to db1\";};' >/etc/apt/apt.conf.d/switch"
	on db2 <<<'touch /var/lib/dpkg/updates/0000' # as an interrupted dpkg leaves it
	patch
	[ "$(switchovers | head -n 1)" = db1 ] || die "the playbook has restarted the new master without a switchover"
	want_no_updates
	say "seen: PostgreSQL was $before, and is $(sql db1 'show server_version')"
}

# check_backup_after_switchover begins a backup before the promotion's checkpoint has written the new table.
check_backup_after_switchover() {
	local is_early
	as_owner db1 'create table filler as select generate_series(1, 500000)'
	switch_over
	is_early="select timeline_id < ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int from pg_control_checkpoint()"
	[ "$(sql db1 "$is_early")" = t ] || die "the new master has completed its checkpoint already"
	quiet on "$(master db1)" <<<'stolon-backup backup --type=diff'
	say "seen: a backup succeeds just after a switchover"
}

# check_standby_cluster turns the cluster into a standby cluster that follows the archive, and reboots its master's machine.
check_standby_cluster() {
	local first_master
	edit_inventory '/stolon_backup:/,/repo1-path/d'
	for host in $hosts; do on "$host" <<<'systemctl disable --quiet --now stolon-backup.timer stolon-backup-heartbeat.timer'; done
	quiet on db1 <<'END'
stolonctl init --yes --patch --file - <<'SPEC' && stolonctl wait --timeout 5m
role: standby
initMode: pitr
mergePgParameters: false
pitrConfig:
  dataRestoreCommand: pgbackrest --stanza=main2 --pg1-path=%d --type=standby restore
standbyConfig:
  archiveRecoverySettings:
    restoreCommand: pgbackrest --stanza=main2 archive-get %f %p
pgParameters: {archive_mode: "off"}
SPEC
END
	first_master=$(master db1)
	patch -e stolon_reboot=true --limit "$first_master"
	[ "$(changed_by 'Fail over a standby cluster')" = "$(rename <<<"$first_master")" ] || die "the standby cluster's master was not moved"
	say "seen: a standby cluster's master moves before its reboot"
}

check_replaced_production() {
	for host in $hosts; do on "$host" <<<'rm -rf /tmp/pgbackrest; install -D -o nobody /dev/null /tmp/pgbackrest/all.stop'; done # any user could
	as_owner db1 'create table orders as select 1 as n'
	moment=$(sql db1 'select now()')
	as_owner db1 'insert into orders values (2)'
	sql db1 'select pg_switch_wal()' >/dev/null
	await_archive "the archive has the orders"
	restore_scratch '' 1,2
	remove_scratch

	EDIT="s/2026-01-31 12:00:00+00/$moment/" page operations/pitr.md "Replacing production with a backup"
	[ "$(production_orders)" = 1 ] || die "the replaced cluster has the orders $(production_orders)"
	playbook_stops "was restored from the stanza 'main'"
	boot_managed app1
	add_application_machine
	playbook --limit app1
	[ "$(sql db1 'show archive_mode')" = off ] || die "a run for an application's machine has turned archiving on, in the old stanza"
	edit_inventory '/^stolon_proxies:/,+2d'
	extend_inventory '    stolon_backup_stanza: main2'
	playbook
}

# check_refused_repositories requires that a refused configuration doesn't replace the one that works.
check_refused_repositories() {
	on db1 <<'END' >/dev/null
cd /
pg_createcluster --start --port 6000 15 other
runuser -u postgres -- pgbackrest --stanza=other --pg1-path=/var/lib/postgresql/15/other --pg1-port=6000 stanza-create
pg_dropcluster --stop 15 other
END
	playbook_stops "belongs to another cluster" -e stolon_backup_stanza=other
	want_no_change
	playbook_stops "don't use --limit" --limit db1 "-e '{stolon_backup: {repo1-path: /mnt/backup/new}}'"
	want_no_change
}

check_removed_options() {
	local before
	before=$(backup_count)
	edit_inventory '/stolon_backup:/,/repo1-path/d; /stolon_monitoring/d; /stolon_pgbouncer/d'
	playbook_stops "to end the backups"
	playbook "-e '{stolon_spec: {pgParameters: {archive_mode: \"off\"}}}'"
	! on db1 <<<'systemctl is-active stolon-pgbouncer stolon-backup.timer || ss -Hltn | grep -E "10.77.0.11:(943.|2381)"' >/dev/null || die "an option is still active"
	[ "$(backup_count)" = "$before" ] || die "the backups are gone"

	extend_inventory "$(block $backups /mnt/backup)"
	playbook
	[ "$(backup_count)" -gt "$before" ] || die "the backups were turned on again without a new one"
}

part_debian12() {
	prepare_controller 12
	add_monitoring_and_pgbouncer
	extend_inventory "$(block $backups /mnt/backup)"
	playbook
	[[ $(sql db1 'show server_version') = 15.* ]] || die "PostgreSQL has another version than Debian's"
	want_complete_cluster
	check_pgbouncer db2
	check_backup_after_switchover
	check_refused_repositories
	check_minor_release
	check_replaced_production
	check_removed_options
	check_standby_cluster
}

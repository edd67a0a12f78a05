# The part that tests a virtual address, a machine for reports, and backups from a standby. Sourced by ./run.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./run and hosts.sh set them
# shellcheck disable=SC2317 # within calls the conditions
# shellcheck disable=SC2016 # the hosts expand the variables

virtual_address=10.77.0.100

holders() { for host in $hosts; do ! docker exec "$net-$host" hostname -I 2>/dev/null | grep -qwF $virtual_address || echo "$host"; done; }
is_held_by_another() { [[ $(holders) =~ ^[a-z0-9]+$ && $(holders) != "$1" ]]; }
want_holder() { [ "$(holders)" = "$1" ] || die "$2: the address is on '$(holders)', want $1"; }
instance_sql() { on "$1" <<<"stolon-psql -At -h $(address "$1") -p 5433 -c \"$2\" </dev/null"; }

# want_reports_machine requires that the keeper of the host $1 has had its own settings since its first start.
want_reports_machine() {
	local settings="select current_setting('shared_buffers'), pg_is_in_recovery()"
	[ "$(instance_sql "$1" "$settings")" = '512MB|t' ] || die "$1 has: $(instance_sql "$1" "$settings")"
	[ "$(sql db1 "$settings")" = '256MB|f' ] || die "the master has: $(sql db1 "$settings")"
	[ "$(sql db1 "select sync_state from pg_stat_replication where client_addr = '$(address "$1")'")" = async ] || die "commits wait for $1"
	say "seen: $1 is a standby with its own memory, for which no commit waits"
}

# want_last_backup requires that the host $1 has made the newest backup, and that its field backup-standby is $2.
want_last_backup() {
	local label
	label=$(on db1 <<<"stolon-backup info --output=json | jq -r '.[0].backup[-1].label'")
	on db1 <<<"grep -qx option-backup-standby=$2 /mnt/backup/backup/main/$label/backup.manifest" || die "$label lacks backup-standby=$2"
	on "$1" <<<"journalctl -u stolon-backup | grep -qF 'new backup label = $label'" || die "$1 has not made $label"
	say "seen: $1 has made the last backup, with backup-standby=$2"
}

# run_schedule deletes all backups, and then does what the timers do.
run_schedule() {
	local host
	on db1 <<<'rm -rf /mnt/backup/backup/main/{2*,latest,backup.history}
		cd /; runuser -u postgres -- pgbackrest --stanza=main expire --log-level-console=off'
	[ "$(backup_count)" = 0 ] || die "backups remain"
	for host in $hosts; do on "$host" <<<'systemctl start stolon-backup' || true; done
}

check_differing_installation() {
	boot_managed db7
	control <<<"sed -i '/10.77.0.13/r /dev/stdin' ~/cluster/inventory.yml <<<'$(block "$manual" servesReplicaPort | rename)'"
	add_monitoring_and_pgbouncer
	extend_inventory "$(block "$manual" stolon_virtual_address:)"
	extend_inventory "$(block "$backups" /mnt/backup)"
	extend_inventory "$(block "$backups" backup-standby:)"
	playbook_stops "without a prefix length" -e stolon_virtual_address=10.77.0.100/24
	playbook_stops "is in no network that has" -e stolon_virtual_address=10.78.0.100

	playbook
	[[ $output = *"shop@$virtual_address/"* ]] || die "the connection string lacks the virtual address"
	start_writer
	want_all_rows
	control <<<"${psql_command%\'}&port=6432' -c ''" || die "PgBouncer doesn't serve the virtual address"
	want_reports_machine db7
	want_last_backup db7 true

	want_holder db1 "the installation"
	want_complete_cluster
	want_holder db1 "a second run"
	on db2 <<<'systemctl start stolon-backup-heartbeat; python3 -c "import urllib.request as r; print(r.urlopen(\"http://10.77.0.12:9432\").read())"' |
		grep -q 'Last backup</h2><p>It ended' || die "the status page lacks the last backup"
}

check_unready_proxy() {
	local holder
	holder=$(holders)
	on "$holder" <<<'systemctl kill --signal STOP stolon-proxy'
	within 30 "the address leaves a proxy that hangs" is_held_by_another "$holder"
	on "$holder" <<<'systemctl kill --signal CONT stolon-proxy'
	within 60 "all is well again" healthy

	holder=$(holders)
	on "$holder" <<<'systemctl stop stolon-pgbouncer'
	within 30 "the address leaves a machine without PgBouncer" is_held_by_another "$holder"
	on "$holder" <<<'systemctl start stolon-pgbouncer'
	want_all_rows
}

# cut_power disconnects the host first, because its kernel would otherwise close the connections.
cut_power() { docker network disconnect "$net" "$net-$1" && docker kill "$net-$1" >/dev/null; }

restore_power() {
	docker network connect --ip "$(address "$1")" "$net" "$net-$1"
	docker start "$net-$1" >/dev/null
	within 180 "all is well after the power cut" healthy
	want_all_rows
}

check_power_cut() {
	local holder successor drill result
	[ "$(master db1)" != "$(holders)" ] || switch_over
	holder=$(holders)
	[ "$(master db1)" != "$holder" ] || die "the address has followed the master"

	result=$(mktemp)
	control <<<"$(block "$manual" 'drill --observe' | sed "s/host=[0-9.,]*/host=$virtual_address/; s/1m/15s/")" >"$result" 2>&1 &
	drill=$!
	within 60 "the drill writes" grep -q ^Writing "$result"
	cut_power "$holder"
	wait $drill || die "the drill has failed: $(cat "$result")"
	say "measured: a power cut of the machine with the address: $(grep 'writes paused for' "$result")"
	rm "$result"

	successor=$(holders)
	restore_power "$holder"
	on "$holder" <<<'systemctl is-active --quiet stolon-keepalived stolon-backup-server' || die "a service has not started with the machine"
	want_holder "$successor" "the machine has returned"
}

check_restore_across_failover() {
	local failed survivor moment
	failed=$(master db1) survivor=$(other "$failed")
	as_owner db1 'create table orders as select 1 as n'
	cut_power "$failed"
	within 60 "another machine has the master" another "$survivor" "$failed"
	as_owner "$survivor" 'insert into orders values (2)'
	moment=$(sql "$survivor" 'select now()')
	as_owner "$survivor" 'insert into orders values (3)'
	restore_power "$failed"

	want_last_backup db7 true
	sql db1 'select pg_switch_wal()' >/dev/null
	await_archive "the archive has the orders"
	restore_scratch "$moment" 1,2
	remove_scratch
}

# check_backup_fallbacks begins with a standby that can't reach the master's server.
check_backup_fallbacks() {
	local master
	master=$(master db1)
	on db7 <<<'ip rule add dport 8432 prohibit; systemctl set-environment PGBACKREST_IO_TIMEOUT=1'
	run_schedule
	[ "$(backup_count)" = 0 ] || die "the master has not left the backup to the standby"
	on "$master" <<<'sed -i "s/150 \* 60/0/" /usr/bin/stolon-backup; sleep 1; systemctl start stolon-backup'
	want_last_backup "$master" false
	on "$master" <<<'sed -i "s/since > 0/since > 150 * 60/" /usr/bin/stolon-backup'
	on db7 <<<'ip rule del dport 8432 prohibit; systemctl unset-environment PGBACKREST_IO_TIMEOUT'

	on db1 <<<"stolonctl update --patch 'maxSynchronousStandbys: 2' && stolonctl wait" >/dev/null
	on db7 <<<'systemctl stop stolon-keeper'
	has_no_candidate() { [ "$(sql db1 "select count(*) from pg_stat_replication where sync_state = 'async'")" = 0 ]; }
	within 60 "commits wait for all standbys that are left" has_no_candidate
	run_schedule
	want_last_backup "$master" false
	on db1 <<<"stolonctl update --no-wait --patch 'maxSynchronousStandbys: 1'" >/dev/null
}

# check_reports_replacement replaces the machine for reports by app1.
check_reports_replacement() {
	docker rm -f -v "$net-db7" >/dev/null
	boot_managed app1
	edit_inventory 's/db7/app1/; s/0.14/0.21/'
	hosts="db1 db2 db3 app1"
	playbook_stops "must agree on who may hold" -e stolon_remove=db7 --limit db1,app1
	local holder
	holder=$(holders)
	EDIT=s/=db3/=db7/ page operations/runbook.md "Replace a machine"
	want_holder "$holder" "a machine was replaced"
	want_all_rows
	want_reports_machine app1
	run_schedule
	want_last_backup app1 true
}

check_patch_moves_address() {
	local holder
	holder=$(holders)
	patch -e stolon_reboot=true --limit "$holder"
	[ "$(changed_by 'Hand the address over')" = "$(rename <<<"$holder")" ] || die "the address was not moved before the reboot"
	is_held_by_another "$holder" || die "the address is on '$(holders)' after the reboot of $holder"
	want_all_rows
}

check_removed_address() {
	stop_writer
	edit_inventory '/stolon_virtual_address/d; /backup-standby/d'
	playbook
	want_holder '' "the variable is removed"
	! on db1 <<<'systemctl is-active --quiet stolon-backup-server' || die "pgBackRest's server still runs"
}

part_differing() {
	local hosts=$hosts
	prepare_controller "${DEBIAN:-13}"
	hosts="$hosts db7"
	check_differing_installation
	check_unready_proxy
	check_power_cut
	check_restore_across_failover
	check_backup_fallbacks
	check_reports_replacement
	check_patch_moves_address
	check_secrecy
	check_removed_address
}

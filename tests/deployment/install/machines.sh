# The part that changes the machines of the playbook's cluster while a client writes. Sourced by ./run.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./run and hosts.sh set them
# shellcheck disable=SC2317 # within calls the conditions
# shellcheck disable=SC2016 # the hosts expand the variables

# members prints the sorted names of etcd's members, each followed by whether it is a learner.
members() { on db1 <<<'etcdctl member list' | awk -F ', ' '{ print $3 ":" $6 }' | sort | paste -sd ' '; }

want_members() {
	local want
	want=$(for host in $hosts; do rename <<<"$host:false"; done | sort | paste -sd ' ')
	[ "$(members)" = "$want" ] || die "etcd's members are $(members), want $want"
	say "seen: etcd's members are $want"
}

# block_peers keeps the etcd of a host from its peers, as a firewall would.
block_peers() { on "$1" <<<'ip rule add dport 2380 blackhole && ip rule add sport 2380 blackhole'; }
unblock_peers() { on "$1" <<<'ip rule del dport 2380 blackhole && ip rule del sport 2380 blackhole'; }

# boot_replacement starts new hosts, whose addresses the controller may know already.
boot_replacement() {
	local host
	for host in "$@"; do control <<<"ssh-keygen -R $(address "$host") >/dev/null 2>&1; rm -f ~/.ansible/cp/*"; done
	boot_managed "$@"
}

move_master_to() {
	local uid
	uid=$(rename <<<"$1" | tr A-Z.- a-z__)
	on db1 <<<"stolonctl update --patch '{\"maxSynchronousStandbys\": 2}' && stolonctl wait" >/dev/null 2>&1
	is_master() { [ "$(master db1)" = "$1" ] || on db1 <<<"stolonctl switchover --yes --to $uid"; }
	within 120 "$1 is the master" is_master "$1"
	on db1 <<<"stolonctl update --patch '{\"maxSynchronousStandbys\": 1}' && stolonctl wait" >/dev/null 2>&1
}

check_cron() {
	on db1 <<<"stolon-psql -q -d shop -c 'create extension pg_cron' -c 'create table ticks ()' \
		-c \"select cron.schedule('1 seconds', 'insert into ticks default values')\" </dev/null" >/dev/null
	has_ticked() { on db1 <<<"stolon-psql -At -d shop -c 'select 1 from ticks' </dev/null" | grep -q 1; }
	within 30 "pg_cron has run a job" has_ticked
	on db1 <<<"stolon-psql -q -d shop -c 'delete from cron.job' </dev/null"
}

check_refused_removals() {
	local advice
	move_master_to db3
	control <<<'cp ~/cluster/inventory.yml ~/complete.yml'
	edit_inventory '/0.13}/d; s/, db3}/}/'
	playbook_stops "add '-e stolon_remove=pg_08_example_com'"
	want_no_change

	playbook_stops "which is never removed" -e stolon_remove=db3
	for advice in "The keeper of pg_08_example_com still runs" "The etcd of pg-08.example.com still runs"; do
		[[ $output = *"$advice"* ]] || die "the playbook doesn't say '$advice': $(tail <<<"$output")"
	done
	want_no_change

	extend_inventory '    stolon_remove: pg-08.example.com'
	playbook_stops "give them with -e"
	control <<<'mv ~/complete.yml ~/cluster/inventory.yml'
	want_members
}

# check_new_name replaces the master's machine by one with another name and address, which at first can't reach etcd's peers.
check_new_name() {
	on db1 <<<'echo STPROXY_REPLICA_PORT=5434 >>/etc/stolon/proxy.env'
	docker rm -f -v "$net-db3" >/dev/null
	boot_replacement db7
	within 90 "another machine has the master" another db1 db3
	hosts="db1 db2 db7"
	edit_inventory 's/db3/db7/; s/0.13}/0.14}/'
	playbook_stops "Set stolon_replica_port" -e stolon_remove=db3
	extend_inventory '    stolon_replica_port: 5434'

	block_peers db7
	playbook_stops "can't join etcd" -e stolon_remove=db3 -e stolon_timeout=10
	[[ $(members) = *:true* ]] || die "the new member is no learner: $(members)"
	want_all_rows
	unblock_peers db7
	on db7 <<<'systemctl enable --now etcd' # as an administrator would try; it then looks like a member that has joined
	within 30 "the learner has data" docker exec "$net-db7" test -d /var/lib/etcd/member/wal

	page operations/runbook.md "Replace a machine"
	want_members
	healthy || die "the cluster isn't healthy"
	[ "$(on db7 <<<'stolon-psql -At -p 5434 -c "select pg_is_in_recovery()" </dev/null')" = t ] || die "the new machine lacks the read-only port"
	want_all_rows
}

# check_same_name replaces a machine without a change of the inventory. A repeated run must keep the new one.
check_same_name() {
	local before
	boot_replacement db2
	within 90 "another machine has the master" another db1 db2
	EDIT=s/=db3/=db2/ page operations/runbook.md "Replace a machine"
	want_members

	before=$(on db1 <<<'etcdctl member list'; postmaster db2)
	playbook -e stolon_remove=db2
	[ "$(on db1 <<<'etcdctl member list'; postmaster db2)" = "$before" ] || die "a repeated run has removed the new machine"
	want_all_rows
}

check_recoveries() {
	operation "Restore the cluster data"
	want_members
	[ "$(on db1 <<<'etcdctl endpoint status --write-out fields' | grep ClusterID | uniq -c | awk '{ print $1 }')" = 3 ] || die "etcd is split"
	want_all_rows

	operation "Stop everything"
	want_all_rows
}

check_etcd_update() {
	local host before
	before=$(for host in $hosts; do postmaster "$host"; done)
	control <<<'mv bin/etcd ~/etcd; printf "#!/bin/sh\necho etcd Version: 3.99.0\n" >bin/etcd'
	playbook_stops "can only be updated to" -e stolon_update_etcd=true

	control <<<'mv ~/etcd bin/etcd; echo updated >>bin/etcd'
	page operations/runbook.md "Update etcd"
	for host in $hosts; do
		on "$host" <<<'tail -c 8 /proc/$(systemctl show -P MainPID etcd)/exe | grep -qx updated && test -s /var/backups/stolon/etcd-*.db' ||
			die "$host runs the old etcd, or has no snapshot"
	done
	[ "$(for host in $hosts; do postmaster "$host"; done)" = "$before" ] || die "the update of etcd has restarted PostgreSQL"
	want_all_rows
}

# check_interrupted_etcd_update repeats a run that has installed etcd on db1 but not restarted it, while db2's etcd is down.
check_interrupted_etcd_update() {
	local before
	etcd_process() { on db1 <<<'systemctl show -P MainPID etcd'; }
	before=$(etcd_process)
	on db1 <<<'cd /usr/local/bin; install -D /dev/null /run/stolon-restart/etcd; cp etcd etcd.new; mv etcd.new etcd'
	on db2 <<<'systemctl stop etcd'
	playbook_stops "this one must not restart" --limit db1 -e stolon_update_etcd=true -e stolon_timeout=20
	[ "$(etcd_process)" = "$before" ] || die "one of the last two members of etcd was restarted"
	on db2 <<<'systemctl start etcd'
}

# check_isolated_member begins with the unit that earlier versions of the playbook wrote.
check_isolated_member() {
	on db2 <<<'sed -i s/^Type=exec/Type=notify/ /etc/systemd/system/etcd.service; systemctl daemon-reload'
	on db1 <<<"stolon-psql -qc \"alter role shop password 'other'\" </dev/null"
	playbook
	[[ $output = *"password, which is not in"* ]] || die "the playbook names the file of a password that has been changed"
	on db1 <<<"stolon-psql -qc \"alter role shop password '$(control <<<'cat ~/cluster/secrets/shop.password')'\" </dev/null"

	on db2 <<<'systemctl stop stolon-keeper stolon-sentinel stolon-proxy etcd'
	block_peers db2
	on db2 <<<'systemctl start --no-block etcd stolon-keeper stolon-sentinel stolon-proxy'
	within 60 "the daemons start although their machine's etcd can't join" \
		docker exec "$net-db2" sh -c '! systemctl is-active stolon-keeper stolon-sentinel stolon-proxy | grep -qvx active'
	! on db2 <<<'ETCDCTL_ENDPOINTS=https://10.77.0.12:2379 etcdctl --command-timeout 1s endpoint health' 2>/dev/null || die "etcd has joined"
	unblock_peers db2
	within 120 "all is well again" healthy
}

check_two_losses() {
	move_master_to db1
	docker kill "$net-db2" "$net-db7" >/dev/null
	boot_replacement db2 db7
	page operations/runbook.md "Replace two machines"
	EDIT=s/=db3/=db2,db7/ page operations/runbook.md "Replace a machine"
	want_members
	want_all_rows
}

check_removal() {
	edit_inventory '/0.14}/d; s/, db7}/}/'
	EDIT=s/db3/db7/ page operations/runbook.md "Remove a machine"
	hosts="db1 db2"
	want_members
	healthy || die "the cluster isn't healthy"
}

part_machines() {
	local hosts=$hosts
	prepare_controller 13
	extend_inventory "$(block "$manual" cron.use_background_workers)"
	playbook
	start_writer
	check_cron
	check_refused_removals
	check_new_name
	check_same_name
	check_recoveries
	check_interrupted_etcd_update
	check_etcd_update
	check_isolated_member
	check_two_losses
	check_secrecy
	stop_writer
	sql db1 "create table t as select 1 as n"
	check_undone_init
	check_removal
}

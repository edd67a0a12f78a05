# The parts that install a cluster by hand, as doc/getting-started/install_by_hand.md says, and operate it. Sourced by ./run.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./run and hosts.sh set them
# shellcheck disable=SC2317 # within calls the conditions

by_hand=getting-started/install_by_hand.md

# install_by_hand follows the manual on the release $1 of Debian.
install_by_hand() {
	use_debian "$1"
	./build deb
	clean
	boot db1 db2 db3
	for host in $hosts; do copy "$host"; done
	EDIT="s|^STKEEPER_PG_SSLMODE=|STKEEPER_PG_BIN_PATH=/usr/lib/postgresql/$postgres_version/bin\\n&|" page $by_hand ''
	within 120 "three healthy instances" healthy
	sql db1 "create table t as select 1 as n"
	[ "$(sql db1 'show unix_socket_directories')" = /var/lib/stolon/sockets,/run/postgresql ] ||
		die "PostgreSQL has other sockets than the keeper's and the one in /run/postgresql"
}

check_credentials() {
	on db1 <<'END' || die "the credentials of the programs are not separate"
set -u
cd /etc/stolon/tls
fail() { echo "$*" >&2; exit 1; }
for want in "stolon-proxy: stolon-proxy.key" "stolon-sentinel: stolon-sentinel.key" \
	"postgres: postgres.key stolon-keeper.key superuser.key" "etcd: etcd.key" "nobody:"; do
	user=${want%%:*}
	got=$user:$(runuser -u "$user" -- find /etc/stolon /etc/etcd /root -name '*.key' -readable -printf ' %f\n' 2>/dev/null |
		sort | tr -d '\n')
	[ "$got" = "$want" ] || fail "readable keys are '$got', want '$want'"
done
as() { ETCDCTL_CERT=$1.crt ETCDCTL_KEY=$1.key etcdctl "${@:2}" </dev/null 2>&1; }
key=stolon/cluster/main/clusterdata
for user in stolon-proxy stolon-keeper stolon-monitor; do
	as $user get $key | grep -q formatVersion || fail "$user can't read the cluster data"
	as $user del $key | grep -q 'permission denied' || fail "$user may delete the cluster data"
done
if as postgres get $key >/dev/null; then fail "etcd accepts the certificate of PostgreSQL"; fi
peer() { printf 'GET /version HTTP/1.0\r\n\r\n' | openssl s_client -quiet -connect db1:2380 -cert "$1.crt" -key "$1.key" 2>&1; }
peer /etc/etcd/etcd | grep -q etcdserver || fail "etcd's peer port refuses a member"
if peer stolon-proxy | grep -q etcdserver; then fail "etcd's peer port accepts the certificate of a proxy"; fi
END
	say "seen: each program has its own key, and only its own permissions"

	# A client outside the cluster, which knows the superuser's password.
	password=$(on db1 <<<'cat /etc/stolon/superuser.password')
	for n in 1 2 3; do
		for mode in "require:requires a valid client certificate" "disable:pg_hba.conf rejects"; do
			got=$(PGPASSWORD=$password PGSSLMODE=${mode%%:*} psql -X -h 10.77.0.1$n -U postgres -c '' </dev/null 2>&1) || true
			[[ $got = *"${mode#*:}"* ]] || die "the superuser's login through db$n with sslmode=${mode%%:*} gives '$got'"
		done
	done
	say "seen: no proxy admits the superuser by its password"
}

# check_scripts runs stolonctl outside of a login shell of root.
check_scripts() {
	on db1 <<<'sudo stolonctl wait' || die "stolonctl doesn't work under sudo"
	on db1 <<<'stolonctl --store-endpoints https://10.77.0.12:2379 spec 2>&1 | grep -q "cluster.env is not read"' ||
		die "a login shell mixes cluster.env with the flags of another store"
	on db1 <<<"echo '* * * * * root stolonctl wait >/run/from-cron.new && mv /run/from-cron.new /run/from-cron' >/etc/cron.d/test"

	on db1 <<<'useradd nagios'
	on db1 <<<'runuser -u nagios -- stolonctl status 2>&1 | grep -q sudo && runuser -u nagios -- stolon-psql 2>&1 | grep -q sudo' ||
		die "stolonctl or stolon-psql doesn't suggest sudo to an ordinary user"
	local commands output
	commands=$(block doc/operations/status.md stolon-monitor.key)
	as_nagios() { docker exec -i "$net-db1" runuser -u nagios -- sh -e 2>&1; }
	! as_nagios <<<"${commands%stolonctl doctor}" >/dev/null || die "a user outside the group can read the store"
	page operations/status.md "Access for monitoring"
	output=$(as_nagios <<<"$commands") || true # doctor warns that there are no backups
	[[ $output = *"archive its WAL"* && $output != *denied* ]] || die "monitoring gives: $output"
	output=$(as_nagios <<<"${commands%%stolonctl status*} stolonctl pause") || true
	[[ $output = *"permission denied"* ]] || die "a pause by the monitoring user gives: $output"
	say "seen: an ordinary user can monitor, and change nothing"

	within 130 "stolonctl works under cron" docker exec "$net-db1" grep -q healthy /run/from-cron
	on db1 <<<'rm /etc/cron.d/test'
}

# check_later_tasks follows the procedures that replace the runbook's runs of the playbook.
check_later_tasks() {
	before=$(certificate)
	page $by_hand "Renew the certificates"
	renewed() { [ "$(certificate)" != "$before" ]; }
	within 30 "PostgreSQL shows the new certificate" renewed

	boot db7
	copy db7
	NEW_HOST=db7 page $by_hand "Add a machine"
	hosts="$hosts db7" within 180 "four healthy instances" healthy
	within 30 "clients can use the new machine's proxy" sql db7 "select from t"
	on db7 <<<'systemctl disable --now stolon-keeper stolon-proxy stolon-sentinel'
	on db1 <<<'stolonctl removekeeper pg_09_example_com'

	on db3 <<<'systemctl stop stolon-keeper stolon-proxy stolon-sentinel'
	boot db3
	copy db3
	page $by_hand "Replace a machine"
	HOSTS=db3 page $by_hand ''
	within 120 "the new machine serves" healthy
}

part_access() {
	install_by_hand 13
	check_credentials
	check_scripts

	# The strict access mode is no substitute for the certificate, and doctor reports that.
	doctor() { on db1 <<<'stolonctl doctor -f json' || true; }
	doctor_warns() { doctor | grep -q 'log in as the superuser'; } # it also warns of the replication user's password
	authenticate_by() { on "$1" <<<"echo STKEEPER_PG_SU_AUTH_METHOD=$2 >>/etc/stolon/keeper.env; systemctl restart stolon-keeper"; }
	o=$(other "$(master db1)")
	on db1 <<<"stolonctl update --patch '{\"defaultSUReplAccessMode\": \"strict\"}'"
	! doctor_warns || die "doctor warns although the superuser needs a certificate"
	authenticate_by "$o" scram-sha-256
	within 60 "doctor reports that the proxies admit the superuser" doctor_warns
	authenticate_by "$o" cert
	on db1 <<<"stolonctl update --patch '{\"defaultSUReplAccessMode\": \"all\"}'"
	within 120 "all is well with the certificate again" healthy

	check_later_tasks
}

part_faults() {
	install_by_hand 12

	# A major upgrade and its rollback.
	for host in $hosts; do
		keeper=$(keeper "$host")
		copy_postgres17 "$host"
		on "$host" <<<"echo STKEEPER_PG_UPGRADE_BIN_PATH=$newer >>/etc/stolon/keeper.env; systemctl restart stolon-keeper"
		within 120 "the keeper of $host knows PostgreSQL 17" replaced "$host" "$keeper"
	done
	serves() { [ "$(sql db2 "select current_setting('server_version_num')::int / 10000 from t")" = "$1" ] && healthy; }
	on db1 <<<'stolonctl upgrade --to 17 --writes wait --yes' || die "the upgrade to PostgreSQL 17 has failed"
	within 120 "PostgreSQL 17 serves the data" serves 17
	on db1 <<<'stolonctl upgrade --rollback --writes wait --yes' || die "the upgrade could not be rolled back"
	within 120 "PostgreSQL 15 serves the data again" serves 15

	m=$(master db1)
	before=$(postmaster "$m") keeper=$(keeper "$m")
	echo 'systemctl kill -s KILL --kill-who=main stolon-keeper' | on "$m"
	within 60 "a killed keeper is replaced" replaced "$m" "$keeper"
	[ "$(postmaster "$m")" = "$before" ] || die "PostgreSQL was restarted with its keeper"
	say "seen: PostgreSQL outlived its keeper"

	# logind removes the shared memory of an ordinary user who logs out, and not that of postgres.
	on "$m" <<'END' || die "PostgreSQL has lost its shared memory when its user logged out"
useradd -m ordinary
before=$(ls /dev/shm/PostgreSQL.*)
su -l ordinary -c "touch /dev/shm/ordinary" </dev/null
su -l postgres -c true </dev/null
for _ in $(seq 60); do
	[ -e /dev/shm/ordinary ] || break
	sleep 0.5
done
[ ! -e /dev/shm/ordinary ] && [ "$(ls /dev/shm/PostgreSQL.*)" = "$before" ]
END
	say "seen: a logout of its user takes nothing from PostgreSQL"

	pids='systemctl show -P MainPID stolon-keeper stolon-sentinel stolon-proxy'
	before=$(on "$m" <<<"$pids")
	on "$m" <<<'systemctl kill -s HUP --kill-who=main stolon-keeper stolon-sentinel stolon-proxy'
	within 60 "all is well after SIGHUP" healthy
	[ "$(on "$m" <<<"$pids")" = "$before" ] || die "SIGHUP has ended a daemon"

	o=$(other "$m")
	keeper=$(keeper "$o")
	docker cp examples/systemd/credentials.conf "$net-$o:/root/" >/dev/null
	on "$o" <<END
mkdir -p /etc/systemd/system/stolon-keeper.service.d
install -m 644 /root/credentials.conf /etc/systemd/system/stolon-keeper.service.d
chown root: /etc/stolon/*.password
systemctl daemon-reload
systemctl kill -s KILL --kill-who=main stolon-keeper
END
	within 60 "passwords come as credentials of systemd" replaced "$o" "$keeper"

	m=$(master db1)
	keeper=$(keeper "$m")
	# shellcheck disable=SC2016 # the host expands it
	echo 'kill -STOP $(systemctl show -P MainPID stolon-keeper)' | on "$m"
	within 300 "a keeper that hangs is replaced by the watchdog" replaced "$m" "$keeper"

	VERSION=v99.0.0 ./build deb
	are_reproducible || die "the same sources have given other packages elsewhere"
	say "seen: the same sources give the same packages elsewhere"
	for host in $hosts; do
		copy "$host"
		before=$(postmaster "$host") keeper=$(keeper "$host")
		echo 'cd; apt-get install -y ./*.deb' | on "$host" >/dev/null 2>&1 || die "the packages could not be upgraded on $host"
		within 60 "$host is upgraded" replaced "$host" "$keeper"
		[ "$(postmaster "$host")" = "$before" ] || die "the upgrade restarted PostgreSQL of $host"
	done
	[ "$(sql db2 "select n from t")" = 1 ] || die "a row is lost"

	# A minor release of PostgreSQL, on the master's machine last.
	release() { sql db1 "show server_version" | cut -d ' ' -f 1; }
	m=$(master db1)
	before=$(release)
	for host in $(for o in $hosts; do [ "$o" = "$m" ] || echo "$o"; done) $m; do
		keeper=$(keeper "$host")
		offer_security_updates "$host"
		on "$host" <<'END' >/dev/null 2>&1 || die "PostgreSQL could not be upgraded on $host"
apt-get update
apt-get install -y --only-upgrade postgresql-15 && systemctl restart stolon-keeper
END
		within 120 "PostgreSQL is upgraded on $host" replaced "$host" "$keeper"
	done
	[ "$(master db1)" != "$m" ] || die "the master did not move when PostgreSQL was upgraded on its machine"
	now=$(release)
	# shellcheck disable=SC2016 # the host expands it
	[ "$(echo 'dpkg-query -W -f "\${Version}" postgresql-15 | cut -d - -f 1' | on db1)" = "$now" ] || die "PostgreSQL $now runs, which isn't what is installed"
	if [ "$now" = "$before" ]; then say "Debian has no later minor release than $now here"; else say "seen: PostgreSQL was $before and is $now"; fi

	m=$(master db1) o=$(other "$m")
	docker restart -t 200 "$net-$m" >/dev/null
	within 60 "the master's machine is rebooted, another one leads" another "$o" "$m"
	within 120 "it comes back" healthy

	m=$(master db1) o=$(other "$m")
	docker kill "$net-$m" >/dev/null
	within 90 "the master's machine has lost its power, another one leads" another "$o" "$m"
	within 60 "it takes writes" sql "$o" "insert into t values (2)"
	docker start "$net-$m" >/dev/null
	within 120 "it comes back" healthy
}

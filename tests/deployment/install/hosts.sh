# The hosts, which are containers with systemd as process 1, and what the parts ask of them. Sourced by ./run.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./run and hosts.sh set them

net=stolon-test-install
hosts="db1 db2 db3"
all_hosts="db1 db2 db3 db7 app1 controller"

# The tests call the hosts as the manual does, but most have other host names. rename replaces the manual's
# names in its input, as a reader would, and host_of_uid turns a keeper's uid back into the manual's name.
rename() { sed 's/\bdb2\b/pg-prod-07/g; s/\bdb3\b/pg-08.example.com/g; s/\bdb7\b/PG-09.example.com/g'; }
host_of_uid() { sed 's/^pg_prod_07$/db2/; s/^pg_08_example_com$/db3/; s/^pg_09_example_com$/db7/'; }

address() {
	case $1 in
	db7) echo 10.77.0.14 ;;
	db?) echo "10.77.0.1${1#db}" ;;
	app1) echo 10.77.0.21 ;;
	controller) echo 10.77.0.31 ;;
	esac
}

# on runs a script, from its standard input, as root on a host.
on() { docker exec -i -e DEBIAN_FRONTEND=noninteractive "$net-$1" bash -l; }

# within waits until a command succeeds; $1 are the seconds, $2 says what is waited for.
within() {
	local end=$((SECONDS + $1)) what=$2
	shift 2
	until "$@" >/dev/null 2>&1; do
		[ $SECONDS -lt $end ] || die "not within the time: $what"
		sleep 0.5
	done
	say "seen: $what"
}

# start_host starts a host. Its stop signal makes systemd shut down gracefully on docker stop, and its restart policy
# and its own boot id make "reboot" work. The daemons tell machines apart by that id, and need it in the /proc that the
# systemd of Debian 12 mounts for each of them. systemd needs writable control groups, which Docker grants only to
# privileged containers; not every engine may start these.
start_host() {
	# shellcheck disable=SC2016 # the container expands it
	docker run -d --stop-signal SIGRTMIN+3 --restart unless-stopped --name "$net-$1" --hostname "$(rename <<<"$1")" --network $net --ip "$(address "$1")" \
		--cap-add SYS_ADMIN --cap-add NET_ADMIN --cap-add SYS_NICE --cap-add SYS_PTRACE --security-opt seccomp=unconfined --security-opt apparmor=unconfined --security-opt systempaths=unconfined \
		--cgroupns=private --tmpfs /run:exec --tmpfs /run/lock --tmpfs /tmp:exec -e container=docker \
		--add-host s3.example.com:10.77.0.41 -v /var/lib -v "$mirror:/srv/mirror:ro" -v $net-shared:/mnt/backup "$image" sh -c '
			for m in /sys/fs/cgroup /sys/fs/cgroup/*; do mount -o remount,rw,bind $m 2>/dev/null; done
			cat /proc/sys/kernel/random/uuid >/run/boot_id && mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
			mkdir -p /run/systemd/system/stolon-.service.d
			printf "[Service]\nBindReadOnlyPaths=/run/boot_id:/proc/sys/kernel/random/boot_id\n" >/run/systemd/system/stolon-.service.d/boot_id.conf
			mount --make-rshared /
			exec /sbin/init' >/dev/null
}

# boot replaces the named hosts by new ones.
boot() {
	local host
	docker network inspect $net >/dev/null 2>&1 || docker network create --subnet 10.77.0.0/24 $net >/dev/null
	for host in "$@"; do
		docker rm -f -v "$net-$host" >/dev/null 2>&1 || true
		start_host "$host"
	done
	for host in "$@"; do
		within 120 "systemd runs on $host" docker exec "$net-$host" systemctl is-system-running
	done
}

clean() {
	local host
	for host in $all_hosts; do docker rm -f -v "$net-$host" >/dev/null 2>&1 || true; done
	docker network rm $net >/dev/null 2>&1 || true
	docker volume rm $net-shared >/dev/null 2>&1 || true
}

# finish keeps the hosts' journals if the run has failed.
finish() {
	local status=$? host logs
	if [ $status != 0 ]; then
		logs=$(mktemp -d /tmp/stolon-test-logs.XXXXXX)
		for host in $all_hosts; do on "$host" <<<'journalctl --no-pager -o short-precise' >"$logs/$host.log" 2>&1 || true; done
		say "the journals of the hosts: $logs"
	fi
	[ "${KEEP:-}" = yes ] || clean
}

# status_json prints the status as the host $1 sees it, and field prints each value of the field $1 in it.
status_json() { echo 'stolonctl status -f json' | on "$1"; }
field() { grep -o "\"$1\": *[^,]*" | sed 's/^[^:]*: *//; s/"//g'; }

status() { status_json "$1" | field "$2"; }
master() { status "$1" master_keeper_uid | host_of_uid; }

# healthy succeeds when the instances of all $hosts match the cluster data. pg_healthy alone doesn't tell: as in 0.17, it is
# true while a former master is being resynced.
healthy() {
	local host json
	json=$(status_json db1 || true) # the fields decide, not the exit status
	[ "$(field pg_healthy <<<"$json" | grep -c true)" = "$(wc -w <<<"$hosts")" ] && ! field problems <<<"$json" | grep -q . &&
		[ "$(field pg_current_generation <<<"$json")" = "$(field pg_wanted_generation <<<"$json")" ] &&
		for host in $hosts; do
			echo 'systemctl is-active --quiet stolon-keeper stolon-sentinel stolon-proxy' | on "$host" || return 1
		done
}

# another succeeds when the master is known and isn't $2, as $1 sees it.
another() {
	local m
	m=$(master "$1") && [ -n "$m" ] && [ "$m" != "$2" ]
}

# sql runs SQL through the proxy of the host $1.
sql() {
	on "$1" <<END
PGCONNECT_TIMEOUT=35 exec stolon-psql -qAt -v ON_ERROR_STOP=1 -c "$2" </dev/null
END
}

# postmaster prints the pid of PostgreSQL on the host $1.
postmaster() { echo 'head -n 1 /var/lib/stolon/postgres/postmaster.pid' | on "$1"; }

keeper() { echo 'systemctl show -P MainPID stolon-keeper' | on "$1"; }

# replaced succeeds when the keeper on the host $1 is no longer the process $2, and the cluster is
# healthy.
replaced() {
	local now
	now=$(keeper "$1") && [ "$now" != 0 ] && [ "$now" != "$2" ] && healthy
}

# certificate prints the serial number of the certificate that PostgreSQL on db2 presents.
certificate() { echo 'openssl s_client -starttls postgres -connect 10.77.0.12:5433 </dev/null 2>/dev/null | openssl x509 -noout -serial' | on db1; }

# other prints a host that isn't $1.
other() {
	local host
	for host in $hosts; do
		[ "$host" = "$1" ] || { echo "$host"; return; }
	done
}

# copy puts the files that the administrator would download onto a host.
copy() {
	local deb
	echo 'rm -f /root/*.deb' | on "$1"
	for deb in bin/packages/*.deb; do docker cp "$deb" "$net-$1:/root/" >/dev/null; done
	docker cp bin/etcd "$net-$1:/usr/local/bin/etcd" >/dev/null
	docker cp bin/etcdctl "$net-$1:/usr/local/bin/etcdctl" >/dev/null
}

# are_reproducible succeeds if the packages of v99.0.0 are the same, byte for byte, when
# the sources are in another directory and are built in another environment.
are_reproducible() {
	local other made
	other=$(mktemp -d)
	ln -s "$root/.test" "$other/.test"
	git ls-files | tar -c -T - | tar -C "$other" -x
	made=$(git log -1 --format=%ct)
	(cd "$other" && umask 077 && TZ=Asia/Tokyo SOURCE_DATE_EPOCH=$made VERSION=v99.0.0 ./build deb) >/dev/null &&
		diff bin/packages/SHA256SUMS "$other/bin/packages/SHA256SUMS" >&2 || return
	rm -rf "$other"
}

# control runs a script, from its standard input, in the controller's copy of the sources.
control() { docker exec -i -w /home/admin/stolon -e LANG=C.UTF-8 "$net-controller" runuser -u admin -- bash -ec "$(cat)" </dev/null; }

# as_reader runs a script as the manual's reader does: as an ordinary user on the controller, and as root elsewhere.
as_reader() { if [ "$1" = controller ]; then control; else on "$1"; fi; }

# page executes the code blocks of a page under a heading, on all $HOSTS.
page() { HOSTS=${HOSTS:-$hosts} EDIT="${EDIT:-}; s/postgresql-17/postgresql-$postgres_version/" tests/deployment/install/steps "$1" "$2" as_reader; }
export -f on control as_reader rename host_of_uid
export net

# block prints the code block of the file $1 that contains the text $2, and fails if there is none.
block() { awk -v RS='```[a-z0-9 ]*\n' -v text="$2" 'NR % 2 == 0 && index($0, text) { printf "%s", $0; exit }' "$1" | grep ''; }

# copy_postgres17 puts PostgreSQL 17 on a host, at the path for which it is linked, and sets newer to its programs.
copy_postgres17() {
	need_unpacked_postgres 17
	newer=$(cd "$PGBIN" && pwd -P)
	tar -c -P "${newer%/lib/postgresql/*}" | docker exec -i "$net-$1" tar -x -P
}

# operation does the same with doc/operations/runbook.md, and then requires a healthy cluster.
operation() {
	page operations/runbook.md "$1"
	within 180 "all is well after: $1" healthy
}

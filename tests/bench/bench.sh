# The benchmark, "./test bench". Sourced by ./test.
#
# doc/performance.md describes the method. These are its details:
#
# - The data is in /var/tmp, or in STOLON_TEST_SCRATCH. Each row first verifies that this is on a block device that is
#   neither memory nor a loop device, and that PostgreSQL and etcd flush their commits.
# - When only PostgreSQL is killed, and in a power cut, each of stolon's runs has a new cluster, because earlier crashes
#   would affect whether the master changes.
# - In a power cut, each host has a file system of its own, on a loop device whose image is in that directory. The other
#   processes start when etcd accepts writes.
# - The WAL receiver of a slow standby runs for only 10 ms in every 310. A frozen store stays frozen for 25 s.
# - In a cluster in use, the runs of both faults share one cluster. pgbench and the idle sessions connect through the
#   first host's proxy or HAProxy, and only pgbench reconnects. Patroni gets shared_buffers and max_connections in its
#   dynamic configuration. Neither system archives WAL.
# - HAProxy admits 1,000 connections instead of the 100 of Patroni's sample configuration, which are too few for a
#   cluster in use.
# - Of 60 proxies, 57 have no clients. All run on the same cores.
# - With Patroni's shortest timeouts, one check by HAProxy suffices to accept a master. They also include stolon's
#   wal_retrieve_retry_interval of 2 s, because with PostgreSQL's 5 s the standbys reconnect later to a master that has
#   restarted.
# - All clients have the TCP timeouts of doc/getting-started/applications.md. The client with a list of hosts skips a
#   silent one after 1 s, and starts again 50 ms after the last one.
#
# shellcheck shell=bash

# The rows of the benchmark, as arguments of "./test measure". Those of the chart come first.
bench_rows=(
	"-system "{stolon,patroni,patroni-fastest}" -sync -fault "{switchover,kill-master-postgres,kill-master,silent-master,power-cut}
	"-system "{stolon,patroni,patroni-fastest}" -sync -in-use -fault kill-master,switchover"
	"-system "{stolon,patroni,patroni-quorum}" -sync -fault slow-sync-standby"
	"-system stolon -sync -host-list -fault "{kill-master,silent-master}
	"-system stolon -fault "{kill-master,silent-master}
	"-system stolon -sync -fault "{silent-sync-standby,freeze-store,drop-master-port}
	"-system stolon -sync -fault "{bulk-kill-master,boundary-kill-master,lagging-switchover}
	"-system stolon -sync -proxies 60 -fault "{kill-master,switchover}
)

list_bench_rows() { printf '%s\n' "${bench_rows[@]}" | grep -E -e "${1:-.}"; }

# bench measures the rows that match the regular expression $1. It records each of them at once in
# tests/bench/results.txt, the table and the chart. An incomplete row keeps its old result, and doesn't stop the rest.
bench() {
	local rows row setup log failed=()
	if [ "${1:-}" = -l ]; then
		list_bench_rows "${2:-}"
		return
	fi
	if [ "${1:-}" = waits ]; then
		bench_waits "${@:2}"
		return
	fi
	mapfile -t rows < <(list_bench_rows "${1:-}")
	[ ${#rows[@]} -gt 0 ] || die "bench: no row matches '$1'; './test bench -l' lists them"
	[[ ${rows[*]} != *power-cut* ]] || as_root || die "bench: the power cut requires root"
	need cc postgres
	need_etcd
	need_patroni

	export STOLON_TEST_SCRATCH=${STOLON_TEST_SCRATCH:-/var/tmp} # -disk verifies it
	setup="Measured on $(nproc) cores and one disk"
	setup+=" ($(df --output=fstype "$STOLON_TEST_SCRATCH" | tail -n 1), fsync on), with PostgreSQL $(postgres_major),"
	setup+=" etcd $("$ETCD_BIN" --version | sed -n '1s/.* //p') and Patroni $(patroni --version | sed 's/.* //')."

	log=$(mktemp /tmp/stolon-bench.XXXXXX)
	set -o pipefail
	trap 'exit 130' INT TERM
	for row in "${rows[@]}"; do
		say "measuring $row"
		# shellcheck disable=SC2086 # several flags
		inject_faults measure -disk -n "${RUNS:-5}" $row | tee "$log" || failed+=("$row")
		if grep -q ': n ' "$log"; then # also if the row has failed because commits were lost
			{ echo "# $setup" && grep ': n ' "$log"; } | go run ./tests/bench/chart /dev/stdin
		fi
	done
	rm "$log"

	say "measured in $SECONDS s; 'git diff' shows the new table"
	[ ${#failed[@]} = 0 ] || die "bench: some rows failed; repeat them with: ./test bench '($(IFS='|' && echo "${failed[*]}"))\$'"
}

# bench_waits measures everything else that users wait for. Its arguments are flags of tests/bench/waits. Without any,
# it also times the playbook, which needs root and Docker.
bench_waits() {
	need cc postgres drivers
	need_etcd
	need_consul
	NEWER_PGBIN=$(need_postgres 17 >&2 && echo "$PGBIN")
	export NEWER_PGBIN CONSUL_BIN
	STOLON_TEST_SCRATCH=${STOLON_TEST_SCRATCH:-/var/tmp} PGBIN=$PGBIN ETCD_BIN=$ETCD_BIN go run ./tests/bench/waits "$@"
	if [ $# = 0 ] && as_root && find_docker; then ./test install times; fi
}

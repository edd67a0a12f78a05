# What the scripts in this directory share. Each shows a behavior of PostgreSQL without stolon, and exits with 0 if it
# has occurred, or with 3 if it hasn't. Run them as an ordinary user; PGBIN selects the version.
# shellcheck shell=bash
set -eu
PATH=${PGBIN:-$(pg_config --bindir)}:$PATH
work=$(mktemp -d)
cd "$work"
export LC_ALL=C PGDATABASE=postgres PGPORT=5432
postgres --version

clean_up() {
	for dir in */; do
		pg_ctl -s -D "$dir" -m immediate stop 2>/dev/null || true
	done
	jobs -p | xargs -r kill 2>/dev/null || true
	rm -rf "$work"
}
trap clean_up EXIT

# A server is named by its data directory, and has only a Unix socket.
sql() { psql -XAtq -h "$work/$1.socket" -c "$2"; }
configure() { printf '%s\n' "${@:2}" >>"$1/postgresql.conf"; }
start() { mkdir -p "$1.socket" && pg_ctl -s -D "$1" -l "$1.log" -o "-k $work/$1.socket" start; }
stop() { pg_ctl -s -D "$1" -m "${2:-fast}" stop; }
promote() { pg_ctl -s -D "$1" promote; }
follow() { configure "$1" "primary_conninfo = 'host=$work/$2.socket'" && pg_ctl -s -D "$1" reload; }
current_segment() { sql "$1" "select pg_walfile_name(pg_current_wal_insert_lsn())"; }
switch_wal() { sql "$1" "insert into t default values; select pg_switch_wal()" >/dev/null; }
write_megabytes() { sql "$1" "select pg_logical_emit_message(true, '', repeat('x', $2 << 20))" >/dev/null; }
catch_up() { await "$1" "pg_last_wal_replay_lsn() >= '$(sql "$2" "select pg_current_wal_flush_lsn()")'"; }

# create_primary starts the server $1 with the table t. The other arguments are settings.
create_primary() {
	initdb --no-sync --auth=trust "$1" >/dev/null
	configure "$1" "listen_addresses = ''" "autovacuum = off" "wal_retrieve_retry_interval = 200ms" "${@:2}"
	start "$1"
	sql "$1" "create table t ()"
}

# create_standby starts the server $1 as a standby of $2. The other arguments are settings.
create_standby() {
	pg_basebackup --no-sync -c fast -h "$work/$2.socket" -D "$1"
	touch "$1/standby.signal"
	configure "$1" "primary_conninfo = 'host=$work/$2.socket'" "${@:3}"
	start "$1"
	await "$1" "status = 'streaming' from pg_stat_wal_receiver"
}

# switch_over makes the standby $2 the primary, and $1 its standby.
switch_over() {
	stop "$1"
	promote "$2"
	touch "$1/standby.signal"
	start "$1"
	follow "$1" "$2"
}

# crash_during crashes the primary $1 before it has flushed any WAL of the statement $2. A primary that was just promoted
# has reserved no file numbers yet, so the reservation of those that the statement uses is lost too.
crash_during() {
	sql "$1" checkpoint
	sql "$1" "select pid from pg_stat_activity where backend_type in ('walwriter', 'background writer')" | xargs kill -STOP
	sql "$1" "begin; $2; select pg_sleep(60)" 2>/dev/null &
	await "$1" "count(*) = 1 from pg_stat_activity where wait_event = 'PgSleep'"
	stop "$1" immediate
}

# await fails unless the expression $2 becomes true on the server $1 in about 10 s.
await() {
	for _ in {1..50}; do
		[ "$(sql "$1" "select $2")" != t ] || return 0
		sleep 0.2
	done
	echo "$1: timed out waiting for $2"
	return 1
}

# failing_network makes the server $1 reachable as "network". A connection stalls after 1 MB of the timeline $2.
failing_network() {
	mkdir network.socket
	perl -MIO::Socket::UNIX -MIO::Select -e '
		my $listener = IO::Socket::UNIX->new(Local => "network.socket/.s.PGSQL.5432", Listen => 1) or die $!;
		CONNECTION: while (my $client = $listener->accept) {
			my $server = IO::Socket::UNIX->new("$ARGV[0].socket/.s.PGSQL.5432") or next;
			my ($counting, $sent);
			while (my ($from) = IO::Select->new($client, $server)->can_read) {
				sysread $from, my $data, 8192 or next CONNECTION;
				if ($from == $client) {
					$counting ||= $data =~ /TIMELINE $ARGV[1]/;
					print $server $data;
				} elsif (!$counting || ($sent += length $data) < 1 << 20) {
					print $client $data;
				}
			}
		}' "$@" &
}

not_reproduced() {
	echo "not reproduced"
	exit 3
}

# Functions that find, install or build the dependencies of the scripts. Source this file after
# setting $root to the repository and $self to the script's name.
# shellcheck shell=bash
# shellcheck disable=SC2154 # root and self are set by the caller

. "$root/examples/packaging/lib.sh"

# skip reports that the check $1 is left out for the reason $2. CI must not skip a check, so there it
# ends the script.
skip() {
	[ -z "${CI:-}" ] || die "$1: $2"
	say "$1: skipped: $2"
}

as_root() { [ "$(id -u)" = 0 ]; }

# find_postgres sets PGBIN to the programs of the newest PostgreSQL that is
# supported, of Debian's layout or on the PATH.
find_postgres() {
	local v
	if [ -n "${PGBIN:-}" ]; then
		[ -x "$PGBIN/initdb" ] || die "there is no initdb in PGBIN=$PGBIN"
		return 0
	fi
	for v in 19 18 17 16 15 14 13; do
		if [ -x "/usr/lib/postgresql/$v/bin/initdb" ]; then
			PGBIN=/usr/lib/postgresql/$v/bin
			return 0
		fi
	done
	command -v initdb >/dev/null && command -v postgres >/dev/null || return 1
	v=$(postgres -V | sed -E 's/[^0-9]*([0-9]+).*/\1/')
	[ "$v" -ge 13 ] && [ "$v" -le 19 ] || return 1
	PGBIN=$(dirname "$(command -v initdb)")
}

# need installs what is missing of: cc (a C compiler, which ./build and the race detector
# need), postgres, ansible-lint, chromium, compose, debootstrap, docker, jdbc, jq, openssl,
# network (iproute2, nftables and mkfs), drivers (HikariCP, asyncpg, psycopg, SQLAlchemy and PgBouncer),
# mkdocs (and its theme), patroni (and HAProxy), kubernetes (a node's container runtime and CNI plugins).
# An ordinary user gets the command to run instead.
need() {
	local what packages=()
	for what in "$@"; do
		case $what in
		cc) cc_works "${CC:-cc}" || packages+=(gcc libc6-dev) ;;
		postgres) find_postgres || packages+=(postgresql) ;;
		compose) docker compose version >/dev/null 2>&1 || command -v docker-compose >/dev/null || packages+=(docker-compose) ;;
		jdbc)
			command -v javac >/dev/null || packages+=(default-jdk-headless)
			[ -e /usr/share/java/postgresql.jar ] || packages+=(libpostgresql-jdbc-java)
			;;
		drivers)
			[ -e /usr/share/java/HikariCP.jar ] || packages+=(libhikaricp-java)
			/usr/bin/python3 -c 'import asyncpg, psycopg, psycopg2, sqlalchemy' 2>/dev/null ||
				packages+=(python3-asyncpg python3-psycopg python3-psycopg2 python3-sqlalchemy)
			[ -x /usr/sbin/pgbouncer ] || packages+=(pgbouncer)
			[ -x /usr/sbin/haproxy ] || packages+=(haproxy)
			;;
		docker) command -v dockerd >/dev/null || packages+=(docker.io) ;;
		pgaudit | pg_cron | pglogical) # only for an installed PostgreSQL
			[[ $PGBIN != /usr/lib/postgresql/* ]] || [ -e "$PGBIN/../lib/$what.so" ] ||
				packages+=("postgresql-$(basename "$(dirname "$PGBIN")")-${what#pg_}")
			;;
		pgbouncer) [ -x /usr/sbin/pgbouncer ] || packages+=(pgbouncer) ;;
		procps) command -v pkill >/dev/null || packages+=(procps) ;;
		strace) command -v strace >/dev/null || packages+=(strace) ;;
		ansible-lint | barman | chromium | debootstrap | gdb | jq | openssl) command -v "$what" >/dev/null || packages+=("$what") ;;
		kubernetes)
			command -v containerd >/dev/null || packages+=(containerd)
			command -v iptables >/dev/null || packages+=(iptables)
			[ -x /usr/lib/cni/ptp ] || packages+=(containernetworking-plugins)
			;;
		mkdocs) find_mkdocs || packages+=(mkdocs mkdocs-material python3-pymdownx python3-pygments) ;;
		patroni)
			type -P patroni >/dev/null || packages+=(patroni python3-etcd)
			[ -x /usr/sbin/haproxy ] || packages+=(haproxy)
			;;
		network)
			# An ordinary user's PATH lacks /usr/sbin.
			PATH=$PATH:/usr/sbin:/sbin command -v ip >/dev/null || packages+=(iproute2)
			PATH=$PATH:/usr/sbin:/sbin command -v nft >/dev/null || packages+=(nftables)
			! as_root || PATH=$PATH:/usr/sbin:/sbin command -v mkfs.ext4 >/dev/null || packages+=(e2fsprogs)
			! as_root || PATH=$PATH:/usr/sbin:/sbin command -v mkfs.xfs >/dev/null || packages+=(xfsprogs)
			! as_root || PATH=$PATH:/usr/sbin:/sbin command -v mkfs.btrfs >/dev/null || packages+=(btrfs-progs)
			;;
		esac
	done
	[ ${#packages[@]} -gt 0 ] || return 0
	command -v apt-get >/dev/null || die "missing, and there is no apt-get here to install it: ${packages[*]}"
	as_root || die "missing: ${packages[*]}; install with:  sudo apt-get install ${packages[*]}"
	say "installing from Debian: ${packages[*]}"
	local own=/etc/postgresql-common/createcluster.conf
	if [[ " ${packages[*]} " = *" postgresql "* && ! -e $own ]]; then
		# By default Debian's package creates and starts a cluster.
		say "$own: create_main_cluster = false, so that no other cluster is started"
		mkdir -p "$(dirname "$own")"
		echo "create_main_cluster = false" >"$own"
	fi
	local log
	log=$(mktemp /tmp/stolon-apt.XXXXXX)
	# Wait for a concurrent apt-get.
	if ! { apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -o DPkg::Lock::Timeout=600 -y -q --no-install-recommends "${packages[@]}"; } </dev/null >"$log" 2>&1; then
		tail -n 5 "$log" >&2
		die "apt-get failed to install ${packages[*]}; its log is $log"
	fi
	rm -f "$log"
	[[ " $* " != *" postgres "* ]] || find_postgres || die "apt-get installed no PostgreSQL of a supported version (13 to 19)"
}

# find_docker fails unless a Docker engine is reachable. In CI, where the tests run in a privileged
# container without an engine, it installs and starts one.
find_docker() {
	! docker version >/dev/null 2>&1 || return 0
	[ -n "${CI:-}" ] && as_root || return 1
	need docker
	say "starting a Docker engine; its log is /tmp/stolon-dockerd.log"
	setsid dockerd </dev/null >/tmp/stolon-dockerd.log 2>&1 &
	timeout 60 sh -c 'until docker version; do sleep 1; done' >/dev/null 2>&1
}

need_docker() { find_docker || die "the Docker engine is unreachable; check 'docker version'"; }

# need_tool builds package $2 of the pinned Go tool $1, which only the tests use, into .test/bin.
need_tool() { build_tool "$root/tests/setup/tools/$1" "$2"; }

need_etcdctl() { build_tool "$root/examples/packaging/tools/etcdctl" go.etcd.io/etcd/etcdctl/v3; }

# need_etcd builds etcd and sets ETCD_BIN.
need_etcd() {
	[ -z "${ETCD_BIN:-}" ] || return 0
	ETCD_BIN=$root/.test/bin/etcd
	build_tool "$root/examples/packaging/tools/etcd" go.etcd.io/etcd/server/v3
}

# debian_mirror prints the URL of apt's Debian mirror, or nothing.
# shellcheck disable=SC2016 # apt expands it
debian_mirror() { apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Label: Debian' | head -n 1; }

# security_mirror is the same for Debian's security updates.
# shellcheck disable=SC2016 # apt expands it
security_mirror() { apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian-Security' | head -n 1; }

# apt_of sets own to the options of an apt-get that knows only the Debian suites
# $1 and has a state of its own in $2, in which nothing is installed.
apt_of() {
	local mirror suite
	mirror=$(debian_mirror)
	[ -n "$mirror" ] || { echo "apt is configured with no mirror of Debian"; return 1; }
	mkdir -p "$2/lists/partial" "$2/cache/archives/partial"
	: >"$2/status"
	for suite in $1; do
		echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main"
	done >"$2/sources.list"
	own=(-q -o "Dir::State=$2" -o "Dir::State::status=$2/status" -o "Dir::Cache=$2/cache"
		-o "Dir::Etc::sourcelist=$2/sources.list" -o Dir::Etc::sourceparts=- -o Dir::Etc::preferencesparts=-
		-o APT::Sandbox::User=)
	apt-get "${own[@]}" update
}

# unpack_program unpacks the packages $1, separated by spaces, of the Debian suite $2 into .test/$3.
unpack_program() {
	local dir=$root/.test/$3 packages file
	read -ra packages <<<"$1"
	rm -rf "$dir" "$dir.new"
	mkdir -p "$dir.new/apt"
	if ! (
		apt_of "$2" "$dir.new/apt" && cd "$dir.new/apt" && apt-get "${own[@]}" download "${packages[@]}" &&
			for file in *.deb; do dpkg-deb -x "$file" "$dir.new" || exit; done
	) >"$dir.log" 2>&1; then
		tail -n 5 "$dir.log" >&2
		return 1
	fi
	rm -rf "$dir.new/apt" "$dir.log"
	mv "$dir.new" "$dir"
}

# need_patroni puts the Patroni of Debian sid on the PATH. The installed package provides its dependencies.
need_patroni() {
	local dir=$root/.test/patroni
	need patroni
	need_unpacked_patroni
	export PATH=$dir/usr/bin:$PATH PYTHONPATH=$dir/usr/lib/python3/dist-packages
}

need_unpacked_patroni() {
	local dir=$root/.test/patroni
	begin_fetch
	if [ ! -x "$dir/usr/bin/patroni" ]; then
		say "fetching Patroni of Debian sid into .test/patroni (once, 1 MB)"
		unpack_program patroni sid patroni || die "Patroni could not be fetched; the log is $dir.log"
	fi
	end_fetch
}

# need_current_consul builds Consul and sets CONSUL_BIN.
need_current_consul() {
	[ -z "${CONSUL_BIN:-}" ] || return 0
	CONSUL_BIN=$root/.test/bin/consul
	need_tool consul github.com/hashicorp/consul
}

# need_consul sets CONSUL_BIN without a build, which would take too long for each commit: to the consul that is
# installed, or to that of Debian bullseye, the last one with a consul, unpacked into .test/consul.
need_consul() {
	[ -z "${CONSUL_BIN:-}" ] || return 0
	if CONSUL_BIN=$(command -v consul); then return 0; fi
	CONSUL_BIN=$root/.test/consul/usr/bin/consul
	[ ! -x "$CONSUL_BIN" ] || return 0
	begin_fetch
	if [ ! -x "$CONSUL_BIN" ]; then
		say "fetching Consul 1.8 of Debian bullseye into .test/consul (once, 15 MB)"
		unpack_program consul bullseye consul || die "Consul could not be fetched; the log is $root/.test/consul.log. Set CONSUL_BIN to one"
	fi
	end_fetch
}

# need_debian_program puts program $1 into PATH: the installed one, or that of Debian bookworm's
# package $2, unpacked into .test/$2. It fails if there is neither.
need_debian_program() {
	! command -v "$1" >/dev/null || return 0
	PATH=$PATH:$root/.test/$2/usr/bin
	begin_fetch
	if ! command -v "$1" >/dev/null; then
		say "fetching $1 from Debian bookworm into .test/$2 (once)"
		unpack_program "$2" bookworm "$2" || say "cannot fetch $1; the log is $root/.test/$2.log"
	fi
	end_fetch
	command -v "$1" >/dev/null
}

# need_etcd34 sets ETCD_BIN to the etcd 3.4 of Debian bookworm, unpacked into
# .test/etcd34.
need_etcd34() {
	ETCD_BIN=$root/.test/etcd34/usr/bin/etcd
	[ ! -x "$ETCD_BIN" ] || return 0
	say "fetching etcd 3.4 of Debian bookworm into .test/etcd34 (once, 10 MB)"
	unpack_program etcd-server bookworm etcd34 || die "etcd 3.4 could not be fetched; the log is $root/.test/etcd34.log. With one of your own: ETCD_BIN=... ./test integration"
}

# need_user creates the system user $1 unless it exists. It requires root.
need_user() {
	id -u "$1" >/dev/null 2>&1 && return 0
	say "creating user $1, because PostgreSQL refuses to run as root"
	useradd --system --user-group --no-create-home --shell /usr/sbin/nologin "$1"
}

# need_runtime_overlay sets RUNTIME_OVERLAY to an overlay of Go's runtime with which a seed of the
# simulator repeats exactly. It makes select and simultaneous timers deterministic on virtual time,
# and disables preemption. If that is impossible, it says why and leaves the variable empty.
need_runtime_overlay() {
	local dir=$root/.test/runtime-overlay runtime file entries=
	runtime=$(go env GOROOT)/src/runtime
	RUNTIME_OVERLAY=
	mkdir -p "$dir"

	# The choice of a select depends only on the virtual time and on the goroutine's earlier choices,
	# because the goroutines that one event wakes run in any order.
	sed '/^\t\tj := cheaprandn(uint32(norder + 1))$/a\
		if gp.bubble != nil {\
			gp.selectCount++\
			x := (uint64(gp.bubble.now) + gp.selectCount*0x9e3779b97f4a7c15) * 0xbf58476d1ce4e5b9\
			j = uint32((x^x>>29)*0x94d049bb133111eb>>33) % uint32(norder+1)\
		}' "$runtime/select.go" >"$dir/select.go"
	sed 's|^\tbubble  \*synctestBubble$|&; selectCount uint64|' "$runtime/runtime2.go" >"$dir/runtime2.go"
	sed -e 's|^\t\t\tt.rand = cheaprand()$|\t\t\tts.seq++; t.rand = ts.seq|' \
		-e 's|^type timers struct {$|& seq uint32|' "$runtime/time.go" >"$dir/time.go"
	sed -e 's|^const forcePreemptNS = .*|const forcePreemptNS = 1 << 60|' \
		-e 's|^\tgp.bubble = nil$|&; gp.selectCount = 0|' "$runtime/proc.go" >"$dir/proc.go"

	local patch skipped="seeds may not repeat exactly: skipping the runtime overlay"
	for patch in select.go:selectCount runtime2.go:selectCount time.go:'= ts.seq' time.go:'{ seq uint32' \
		proc.go:selectCount proc.go:'NS = 1 << 60'; do
		if ! grep -qF "${patch#*:}" "$dir/${patch%%:*}"; then
			say "$skipped, which doesn't match $(go env GOVERSION)"
			return 0
		fi
	done

	for file in select.go runtime2.go time.go proc.go; do
		entries+="${entries:+, }\"$runtime/$file\": \"$dir/$file\""
	done
	echo "{\"Replace\": {$entries}}" >"$dir/overlay.json"
	if ! go list -overlay="$dir/overlay.json" runtime >/dev/null 2>&1; then
		say "$skipped, which Go refuses for a toolchain in the module cache"
		return 0
	fi
	# shellcheck disable=SC2034 # ./test uses it
	RUNTIME_OVERLAY=$dir/overlay.json
}

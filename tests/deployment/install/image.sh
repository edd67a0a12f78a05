# The hosts' image, which is Debian with systemd, and their mirror of Debian's packages. Sourced by ./run.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./run sets root

# use_debian selects the release of Debian, 12 or 13, for the hosts that are started afterwards.
use_debian() {
	case $1 in
	12) release=bookworm postgres_version=15 ;;
	13) release=trixie postgres_version=17 ;;
	esac
	image=stolon-test-host:$release-4 # a change of make_image needs a new tag
	mirror=$(realpath -m "$root/.test/mirror-${image#*:}")
	if [ -z "$(docker images -q "$image")" ] || [ ! -d "$mirror" ]; then make_image; fi
}

make_image() {
	local dir
	need debootstrap
	say "making the image $image (once, a few minutes)"
	dir=$(mktemp -d)
	mkdir -p .test/debs
	if ! { bootstrap "$dir/root" && make_mirror "$dir/root"; } >"$dir/log" 2>&1 </dev/null; then
		tail -n 5 "$dir/log" >&2
		die "the image could not be made; the log is $dir/log"
	fi
	tar -C "$dir/root" --numeric-owner -c . | docker import - "$image" >/dev/null
	rm -rf "$dir"
}

apt_in() { TMPDIR=/tmp DEBIAN_FRONTEND=noninteractive chroot "$1" apt-get -y -q "${@:2}"; }

# bootstrap installs a system in $1 that meets the manual's requirements. To save time on each host, it also has the
# libraries that PostgreSQL's package depends on, but no program that the manual or the playbook must install.
bootstrap() {
	local libraries
	debootstrap --variant=minbase --cache-dir="$(realpath .test/debs)" "$release" "$1" "$(debian_mirror)" /usr/share/debootstrap/scripts/sid || return
	cp /etc/resolv.conf "$1/etc/"
	printf '%s\n' force-unsafe-io 'path-exclude /usr/share/doc/*' 'path-exclude /usr/share/locale/*/*' >"$1/etc/dpkg/dpkg.cfg.d/test"
	# The mirror may be a snapshot whose lists have expired. This machine's apt is configured for that.
	{ apt-config dump | grep '^Acquire::Check-'; echo 'Acquire::Languages "none";'; } >"$1/etc/apt/apt.conf.d/test"
	apt_in "$1" update || return
	mapfile -t libraries < <(apt_in "$1" install --simulate "postgresql-$postgres_version" | awk '$1 == "Inst" && $2 ~ /^lib/ && $2 != "libpq5" { print $2 }')
	apt_in "$1" install --no-install-recommends systemd systemd-sysv dbus libpam-systemd iproute2 procps ca-certificates \
		openssh-server python3 sudo "${libraries[@]}" || return
	: >"$1/etc/machine-id"
}

# make_mirror downloads what the tests install, because the hosts can't reach Debian's mirror, and makes that the only
# source of the system in $1. The directory "security" has PostgreSQL's security updates, for offer_security_updates.
make_mirror() {
	local archives=$1/var/cache/apt/archives server=postgresql-$postgres_version
	rm -rf "$mirror" "$archives"/*.deb
	apt_in "$1" install --download-only --no-install-recommends ansible-core prometheus &&
		apt_in "$1" install --download-only "$server" "$server-cron" postgresql-client cron jq openssl pgbackrest pgbouncer python3-apt &&
		apt_in "$1" install --download-only --no-install-recommends prometheus-node-exporter keepalived &&
		publish "$archives" "$mirror/main" || return

	if [ -n "$(security_mirror)" ]; then
		echo "deb $(security_mirror) $release-security main" >>"$1/etc/apt/sources.list"
		apt_in "$1" update && apt_in "$1" install --download-only --no-install-recommends "$server" || return
	fi
	publish "$archives" "$mirror/security"
	echo 'deb [trusted=yes] file:/srv/mirror/main ./' >"$1/etc/apt/sources.list"
	rm -rf "$1"/var/lib/apt/lists/* "$1"/var/cache/apt/*.bin
}

# publish moves the packages in the directory $1 into a repository in $2.
publish() {
	local deb
	mkdir -p "$2"
	for deb in "$1"/*.deb; do
		[ -e "$deb" ] || continue
		dpkg-deb --field "$deb"
		printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$(basename "${deb//%/_}")" "$(stat -c %s "$deb")" "$(sha256sum <"$deb" | cut -c 1-64)"
		mv "$deb" "$2/$(basename "${deb//%/_}")"
	done >"$2/Packages"
}

offer_security_updates() { on "$1" <<<"echo 'deb [trusted=yes] file:/srv/mirror/security ./' >/etc/apt/sources.list.d/security.list"; }

# The programs of earlier commits, and the suite that needs them. Sourced by ./test.
# shellcheck shell=bash
# shellcheck disable=SC2154 # root is set by the caller

# last_release is the commit from which "./test formats" updates a cluster. Advance it with each release.
last_release=1e1c4485

# need_stolon builds the programs of the commit $1, and sets stolon_bin to their directory.
need_stolon() {
	local commit source
	commit=$(git rev-parse --verify --quiet "$1^{commit}") || die "this clone lacks $1; run: git fetch --unshallow"
	stolon_bin=$root/.test/stolon/$commit
	[ ! -d "$stolon_bin" ] || return 0

	say "building the programs of $1 into .test/stolon (once)"
	mkdir -p "$root/.test/stolon"
	source=$(mktemp -d "$stolon_bin.XXXXXX")
	git archive "$commit" | tar -x -C "$source"
	quiet "$source/build"
	mv -T "$source/bin" "$stolon_bin"
	rm -rf "$source"
}

# formats lets the present programs take over from those of the last release. With "record FORMAT" it replaces the
# fixtures of that format by what the programs of the working tree store. "record FORMAT COMMIT" is for a released
# format: it adds the missing fixtures, with the programs of that commit.
formats() {
	local shared file fixtures='' released='' stolon_bin=$root/bin
	if [ "${1:-}" != record ]; then
		need_stolon "$last_release"
	else
		[[ ${2:-} =~ ^[1-9][0-9]*$ ]] || die "formats: name the format, as in: ./test formats record 3"
		fixtures=tests/formats/testdata/$2
		released=${3:-}
		[ -z "$released" ] || need_stolon "$released"
		set -- -run '^TestKeeperContinues$'
	fi

	# The tests may run as a user who can't read the repository.
	shared=$(mktemp -d /tmp/stolon-formats.XXXXXX)
	# shellcheck disable=SC2064 # the variable is local
	trap "rm -rf '$shared'" EXIT
	chmod 755 "$shared"
	./build
	install -D -t "$shared/present" bin/stolon-keeper bin/stolon-sentinel bin/stolon-proxy
	install -D -t "$shared/earlier" "$stolon_bin"/stolon{-keeper,-sentinel,-proxy,ctl}
	install -d -m 1777 "$shared/recorded"

	NEWER_PGBIN=$(need_postgres 18 >&2 && echo "$PGBIN")
	export NEWER_PGBIN
	STOLON_TEST_SHARED_DIR=$shared scenarios ./tests/formats/takeover "$@"
	if [ -n "$fixtures" ]; then
		[ -n "$released" ] || rm -rf "$fixtures"
		for file in "$shared"/recorded/*; do
			[ -e "$fixtures/${file##*/}" ] || install -D -m 644 -t "$fixtures" "$file"
		done
		say "recorded $fixtures"
	fi
}

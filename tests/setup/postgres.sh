# Other versions of PostgreSQL for the tests. They are unpacked from Debian's packages into
# .test/pgN, with the libraries that they were built against. This installs nothing and needs no
# root. Source this file after lib.sh.
# shellcheck shell=bash
# shellcheck disable=SC2154 # root is set by the caller

# suite_of prints the Debian suite that ships PostgreSQL $1 and, if that suite is incomplete, the
# one that has the dependencies.
suite_of() {
	case $1 in
	13) echo bullseye ;;
	15) echo bookworm ;;
	17) echo trixie ;;
	18) echo sid ;;
	19) echo sid experimental ;;
	*) die "the tests know PostgreSQL 13, 15, 17, 18 and 19, not '$1'" ;;
	esac
}

# need_postgres sets PGBIN to the programs of PostgreSQL $1: those installed,
# or those in .test, which are fetched when they are missing.
need_postgres() {
	PGBIN=/usr/lib/postgresql/$1/bin
	[ -x "$PGBIN/initdb" ] || need_unpacked_postgres "$1"
}

need_unpacked_postgres() {
	local suite bin=usr/lib/postgresql/$1/bin
	suite=$(suite_of "$1")
	PGBIN=$root/.test/pg$1/$bin
	[ ! -e "$root/.test/pg$1/ready" ] || return 0
	say "fetching PostgreSQL $1 of Debian $suite into .test/pg$1 (once, about 30 MB)"
	fetch_whole "pg$1" "$suite" "$bin" "postgresql-$1" "postgresql-client-$1" ||
		die "PostgreSQL $1 could not be fetched; the log is $root/.test/pg$1.log. With it installed, set PGBIN to its programs"
}

# need_pgvector sets PGBIN to the unpacked programs of PostgreSQL $1, and adds pgvector to them.
need_pgvector() {
	local dir=$root/.test/pg$1 package=postgresql-$1-pgvector
	need_unpacked_postgres "$1"
	begin_fetch
	if [ ! -e "$dir/pgvector-ready" ]; then
		say "fetching $package into .test/pg$1 (once)"
		(add_package "$dir" "$(suite_of "$1")" "$package") >"$dir.log" 2>&1 ||
			die "$package could not be fetched; the log is $dir.log"
		rm "$dir.log"
		touch "$dir/pgvector-ready"
	fi
	end_fetch
}

# check_commit_guard_headers compiles the commit guard's declarations against the headers of each version of PostgreSQL,
# which it unpacks into .test/headersN.
check_commit_guard_headers() {
	local major dir
	need cc
	for major in 13 15 17 18 19; do
		dir=$root/.test/headers$major
		begin_fetch
		if [ ! -e "$dir/ready" ]; then
			say "fetching the headers of PostgreSQL $major into .test/headers$major (once, 1 MB)"
			(add_package "$dir" "$(suite_of "$major")" "postgresql-server-dev-$major") >"$dir.log" 2>&1 ||
				die "the headers of PostgreSQL $major could not be fetched; the log is $dir.log"
			rm "$dir.log"
			touch "$dir/ready"
		fi
		end_fetch
		say "the commit guard's declarations against the headers of PostgreSQL $major"
		${CC:-cc} -fsyntax-only -D_GNU_SOURCE -Wall -Werror -isystem "$dir/usr/include/postgresql/$major/server" \
			"$root/internal/postgresql/commitguard/testdata/headers.c"
	done
}

# add_package unpacks the package $3 of the suites $2 into the existing directory $1, without its dependencies.
add_package() {
	local apt=$1/apt own
	rm -rf "$apt"
	apt_of "$2" "$apt" && cd "$apt" && apt-get "${own[@]}" download "$3" && dpkg-deb -x ./*.deb "$1" && rm -rf "$apt"
}

# need_pgbackrest puts pgBackRest on the PATH, by default that of Debian sid, which
# knows the newest PostgreSQL. Outside CI, its tests are skipped without it.
need_pgbackrest() {
	command -v pgbackrest >/dev/null && return 0
	PATH=$PATH:$root/.test/pgbackrest/usr/bin
	[ ! -e "$root/.test/pgbackrest/ready" ] || return 0
	say "fetching pgBackRest of Debian sid into .test/pgbackrest (once, about 20 MB)"
	fetch_whole pgbackrest sid usr/bin pgbackrest ||
		skip "the tests with pgBackRest" "it could not be fetched; the log is $root/.test/pgbackrest.log"
}

# fetch_whole unpacks the packages $4... of the suites $2 into .test/$1, beside the
# libraries that they need, and links the programs in its directory $3 against them.
fetch_whole() {
	local log=$root/.test/$1.log result=0
	begin_fetch
	(fetch_now "$@") >"$log" 2>&1 || result=$?
	end_fetch
	if [ $result = 0 ]; then rm -f "$log"; else tail -n 5 "$log" >&2; fi
	return $result
}

fetch_now() {
	local dir bin=$3 suite=$2 tool
	# The programs contain their directory's path, which must be valid for all worktrees that share it.
	dir=$(cd "$root/.test" && pwd -P)/$1
	shift 3
	[ ! -e "$dir/ready" ] || return 0
	for tool in apt-get dpkg-deb; do
		command -v $tool || { echo "there is no $tool here"; return 1; }
	done
	rm -rf "$dir" "$dir.new"
	mkdir -p "$dir.new"
	unpack_whole "$dir.new" "$suite" "$@" && mv "$dir.new" "$dir" && link_programs "$dir" "$bin" && touch "$dir/ready"
}

# unpack_whole unpacks the packages $3... of the suites $2 and what they need into $1.
# apt-get is given a state of its own, in which nothing is installed.
unpack_whole() {
	local dir=$1 suite=$2 apt own packages package names
	shift 2
	apt=$dir/apt
	mkdir -p "$apt/packages"
	apt_of "$suite" "$apt" || return
	# apt selects nothing from an incomplete suite unless it is requested.
	printf 'Package: src:%s\nPin: release a=experimental\nPin-Priority: 600\n' "$1" >"$apt/preferences"
	own+=(-o "Dir::Etc::preferences=$apt/preferences")
	names=$(IFS='|' && echo "$*")
	# Libraries and the packages themselves; not what only maintainer scripts,
	# PostgreSQL's just-in-time compiler and PL/Perl need.
	packages=$(apt-get "${own[@]}" -s --no-install-recommends install "$@" patchelf | awk '$1 == "Inst" { print $2 }' |
		grep -E "^(lib.*|zlib1g|patchelf|$names)\$" | grep -Ev -- '-perl$|^libperl|^libllvm|^libz3')
	# shellcheck disable=SC2086 # one word per package
	(cd "$apt/packages" && apt-get "${own[@]}" download $packages) || return
	for package in "$apt"/packages/*.deb; do
		dpkg-deb -x "$package" "$dir" || return
	done
	rm -rf "$apt" "$dir"/usr/lib/postgresql/*/lib/{llvmjit.so,bitcode}
}

# link_programs links the programs in $1/$2 against the libraries in $1. A wrapper script would not
# do, because the keeper identifies a postmaster by its executable.
link_programs() {
	local dir=$1 loader libraries program
	loader=$(find "$dir"/lib* "$dir"/usr/lib* -name 'ld-linux*.so.*' 2>/dev/null | head -n 1)
	libraries=$(find "$dir"/lib "$dir"/usr/lib -name 'libc.so.6' -o -name 'libpq.so.5' 2>/dev/null | sed 's|/[^/]*$||' | sort -u | paste -sd :)
	for program in "$dir/$2"/*; do
		if [ "$(head -c 4 "$program")" != $'\177ELF' ] || [ "${program##*/}" = patchelf ]; then continue; fi
		# RPATH, unlike RUNPATH, also applies to indirect dependencies.
		"$loader" --library-path "$libraries" "$dir/usr/bin/patchelf" --set-interpreter "$loader" --force-rpath --set-rpath "$libraries" "$program" || return
	done
}

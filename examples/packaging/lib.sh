# Functions of ./build, which the tests and the examples use too. Source this file after setting $root to the
# repository and $self to the script's name.
# shellcheck shell=bash
# shellcheck disable=SC2154 # root and self are set by the caller

say() { echo "$self: $*"; }
die() { echo "$self: $*" >&2; exit 1; }

# usage prints the comment at the top of the script $1.
usage() { sed -n '2,/^set /s/^# \{0,1\}//p' "$1"; }

# quiet runs a command and shows its output only if it fails.
quiet() {
	local out
	out=$("$@" 2>&1) || { echo "$out" >&2; die "failed: $*"; }
}

# need_go finds a Go that is new enough for go.mod, or exits.
need_go() {
	local want have
	want=$(sed -n 's/^go //p' "$root/go.mod")
	command -v go >/dev/null || [ ! -x /usr/local/go/bin/go ] || PATH=$PATH:/usr/local/go/bin
	command -v go >/dev/null || die "Go is not installed; get ${want%.0} or later from https://go.dev/dl"
	# In the repository Go 1.21 and later fetch the version that go.mod asks for.
	have=$(cd "$root" && go env GOVERSION 2>/dev/null) || have=$(cd / && GOTOOLCHAIN=local go env GOVERSION)
	[ "$(printf '%s\n' "$want" "${have#go}" | sort -V | head -n 1)" = "$want" ] ||
		die "$(command -v go) is ${have:-of an unknown version}, too old; get ${want%.0} or later from https://go.dev/dl"
}

# cc_works fails unless the C compiler $1 and the headers of its C library are installed.
cc_works() { echo '#include <signal.h>' | $1 -E - >/dev/null 2>&1; }

# need_cc_for sets compiler to the C compiler for Linux on Go's architecture $1, or exits.
need_cc_for() {
	local machine=${1/amd64/x86_64} packages="gcc libc6-dev"
	machine=${machine/arm64/aarch64}
	compiler=${CC:-cc}
	if [ "linux/$1" != "$(go env GOHOSTOS)/$(go env GOHOSTARCH)" ]; then
		compiler=$machine-linux-gnu-gcc
		packages="gcc-${machine/_/-}-linux-gnu libc6-dev-$1-cross"
	fi
	cc_works "$compiler" || die "the C compiler $compiler or its headers are missing; install with:  sudo apt-get install $packages"
}

# find_mkdocs fails unless Debian's MkDocs is installed, with the theme and the extensions of the site.
find_mkdocs() {
	/usr/bin/python3 -c 'import mkdocs.utils, pygments, pymdownx; mkdocs.utils.get_theme_dir("material")' 2>/dev/null
}

# begin_fetch locks .test, which worktrees may share, and end_fetch unlocks it. Check again what is
# missing after taking the lock.
begin_fetch() {
	mkdir -p "$root/.test"
	exec 7>"$root/.test/lock"
	flock 7
}
end_fetch() { exec 7>&-; }

# build_tool builds package $2 of the Go tool that the module in directory $1 pins, into .test/bin.
build_tool() {
	local bin=$root/.test/bin/${1##*/} stamp
	stamp=$(cksum <"$1/go.sum")
	begin_fetch
	if [ ! -x "$bin" ] || [ "$(cat "$bin.stamp" 2>/dev/null)" != "$stamp" ]; then
		say "building ${1##*/} into .test/bin (once, a few minutes)"
		mkdir -p "$root/.test/bin"
		(cd "$1" && CGO_ENABLED=0 GOOS='' GOARCH='' go build -trimpath -buildvcs=false -o "$bin" "$2")
		echo "$stamp" >"$bin.stamp"
	fi
	end_fetch
}

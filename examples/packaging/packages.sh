# Builds the archives and packages of the four programs. Sourced by ./build, which sets $root and
# $version and defines compile.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./build sets them

set -o pipefail
tools=$root/.test/bin
programs=(stolon-keeper stolon-sentinel stolon-proxy stolonctl)

# section prints the generated section $1 of the command reference.
section() {
	sed -n "/^<!-- generated: $1 -->/,/^<!-- end -->/{/^<!--/!p}" "$root/doc/reference/commands.md"
}

# man_page writes the manual page of program $1 into directory $2.
man_page() {
	{
		echo "% ${1^^} 1 \"\" \"stolon $version\" \"stolon\""
		printf '# NAME\n'
		section "$1" | sed '1a\\n# OPTIONS'
		printf '\n# COMMON OPTIONS\n'
		section common
		printf '\n# EXAMPLES\nRun %s --help.\n' "$1"
	} | "$tools/go-md2man" | gzip -9n >"$2/$1.1.gz"
}

# copy_manual copies the manual's pages, which messages cite, into the directory $1, with reproducible modes and times.
copy_manual() {
	(cd "$root" && find doc \( -name '*.md' -o -name '*.svg' \) -exec cp --parents -t "$1" {} +)
	chmod -R u=rwX,go=rX,a-s "$1/doc"
	find "$1/doc" -exec touch -d "@$SOURCE_DATE_EPOCH" {} +
}

# build_packages ARCHITECTURES FORMATS replaces the content of bin/packages.
build_packages() {
	local out=$root/bin/packages program format
	case $version in
	v[0-9]* | [0-9]*) ;;
	*) die "VERSION=$version is not a valid package version: it must begin with a digit, after an optional 'v'" ;;
	esac
	for ARCH in $1; do need_cc_for "$ARCH"; done # before the tools, which take minutes
	use_newest_go
	build_tool "$root/examples/packaging/tools/nfpm" github.com/goreleaser/nfpm/v2/cmd/nfpm
	build_tool "$root/examples/packaging/tools/go-md2man" github.com/cpuguy83/go-md2man/v2

	# The configuration of nfpm uses the first three. All files get the commit's time.
	export ARCH PACKAGE_VERSION WORK SOURCE_DATE_EPOCH
	PACKAGE_VERSION=$(package_version)
	SOURCE_DATE_EPOCH=$(commit_time)
	WORK=$(mktemp -d)
	trap 'rm -rf "$WORK"' EXIT

	copy_manual "$WORK"
	mkdir -p "$WORK/completion" "$WORK/man"
	for program in "${programs[@]}"; do
		GOOS='' GOARCH='' go run ./examples/packaging/completion "$program" "$WORK/completion"
		man_page "$program" "$WORK/man"
	done

	rm -rf "$out"
	mkdir -p "$out"
	for ARCH in $1; do
		say "building for $ARCH: $2"
		GOOS=linux GOARCH=$ARCH compile "$WORK/bin"
		for format in $2; do
			case $format in
			sbom) write_sboms "$out" ;;
			*) write_format "$format" "$out" ;;
			esac
		done
	done
	(cd "$out" && LC_ALL=C && sha256sum -- stolon* >SHA256SUMS)
	say "built $version in bin/packages"
}

# build_etcd builds the release of etcd that stolon is tested with, for the same architecture as the packages.
build_etcd() {
	say "building etcd and etcdctl (the first time, a few minutes)"
	CGO_ENABLED=0 GOOS=linux go -C examples/packaging/tools/etcd build -trimpath -buildvcs=false -o "$root/bin/etcd" go.etcd.io/etcd/server/v3
	CGO_ENABLED=0 GOOS=linux go -C examples/packaging/tools/etcdctl build -trimpath -buildvcs=false -o "$root/bin/etcdctl" go.etcd.io/etcd/etcdctl/v3
	say "built bin/etcd and bin/etcdctl"
}

# write_sboms lists the modules of each program in $WORK/bin, in the directory $1.
write_sboms() {
	local program
	build_tool "$root/examples/packaging/tools/cyclonedx-gomod" github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod
	for program in "${programs[@]}"; do
		quiet "$tools/cyclonedx-gomod" bin -json -std -noserial -notimestamp -version "$version" \
			-output "$1/$(file_name "$program").cdx.json" "$WORK/bin/$program"
	done
}

# file_name prints the name of the artifacts of $1, without an extension. It has no "~", which GitHub
# would replace.
file_name() { echo "$1_${version#v}_$ARCH"; }

# write_format FORMAT DIRECTORY packages the programs in $WORK/bin.
write_format() {
	local program name
	if [ "$1" != tar ]; then
		for program in "${programs[@]}"; do
			quiet "$tools/nfpm" package --config "examples/packaging/$program.yaml" --packager "$1" \
				--target "$2/$(file_name "$program").$1"
		done
		return
	fi

	name=$(file_name stolon)
	mkdir "$WORK/$name"
	cp -R "$WORK"/{bin,man,doc,completion} LICENSE NOTICE README.md CHANGELOG.md examples/systemd "$WORK/$name"
	tar -C "$WORK" -c --format=gnu --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner \
		--mode='u=rwX,go=rX,a-s' "$name" | gzip -n >"$2/$name.tar.gz"
}

# commit_time prints $SOURCE_DATE_EPOCH, or the time of the commit.
commit_time() {
	if [ -n "${SOURCE_DATE_EPOCH:-}" ]; then
		echo "$SOURCE_DATE_EPOCH"
	elif [ -e "$root/.git" ]; then
		git -C "$root" log -1 --format=%ct
	else
		stat -c %Y "$root/go.mod"
	fi
}

# package_version prints the version in a form that dpkg and rpm sort correctly: a release candidate comes
# before its release. The build of a commit without a tag, whose version ends with "+" and the commit,
# comes before that version, and after the builds of older commits.
package_version() {
	local v=${version#v}
	v=${v//-/\~}
	case $v in
	*+*) echo "${v%%+*}~dev$(date -u -d "@$(commit_time)" +%Y%m%d%H%M%S)+${v#*+}" ;;
	*) echo "$v" ;;
	esac
}

# use_newest_go selects the newest patch release of the Go release in go.mod, which has its security
# fixes. If GOTOOLCHAIN selects a version, it only warns.
use_newest_go() {
	local release newest have
	release=$(sed -En 's/^go ([0-9]+\.[0-9]+).*/\1/p' "$root/go.mod")
	have=$(go env GOVERSION)
	if ! newest=$(go list -m -f 'go{{.Version}}' "go@$release" 2>/dev/null); then
		say "warning: building with $have; the module proxy can't say whether there is a newer patch release"
	elif [ "$(go env GOTOOLCHAIN)" = auto ]; then
		export GOTOOLCHAIN=$newest
	elif [ "$have" != "$newest" ]; then
		say "warning: building with $have; for the security fixes of $newest, set GOTOOLCHAIN=auto"
	fi
}

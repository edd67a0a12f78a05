# Builds the Debian packages of the four programs. Sourced by "./build deb", which sets $root and
# $version and has built the programs into bin/.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./build sets them

tools=$root/.test/bin
programs=(stolon-keeper stolon-sentinel stolon-proxy stolonctl)

# man_page converts page $1 of doc/commands into a manual page in directory $2.
man_page() {
	local name
	name=$(basename "$1" .md)
	name=${name//_/-}
	{
		echo "% ${name^^} 1 \"\" \"stolon $version\" \"stolon\""
		# The title and the line below it are the page's name; the first block is the
		# synopsis. Links become references to other manual pages.
		# shellcheck disable=SC2016 # the backquotes are Markdown
		sed -E -e "1s/.*/# NAME/; 2s/^/$name - /" -e '0,/^```$/s//# SYNOPSIS\n```/' \
			-e 's/^## (.*)/# \U\1/' -e 's/\[([^]]*)\]\([^)]*\)/**\1**/g' "$1"
	} | "$tools/go-md2man" | gzip -9n >"$2/$name.1.gz"
}

build_deb() {
	local out=$root/bin/packages work program page
	case $version in
	v[0-9]* | [0-9]*) ;;
	*) die "VERSION=$version is not a valid Debian version: it must begin with a digit, after an optional 'v'" ;;
	esac
	need_tool nfpm github.com/goreleaser/nfpm/v2/cmd/nfpm
	need_tool go-md2man github.com/cpuguy83/go-md2man/v2
	need_tool cyclonedx-gomod github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod

	work=$(mktemp -d)
	mkdir -p "$work/completion" "$work/man"
	for program in "${programs[@]}"; do
		GOOS='' GOARCH='' go run ./examples/packaging/completion "$program" "$work/completion"
	done
	for page in "$root"/doc/commands/*.md; do
		man_page "$page" "$work/man"
	done

	rm -rf "$out"
	mkdir -p "$out"
	export ARCH DEB_VERSION WORK=$work
	ARCH=$(go env GOARCH)
	DEB_VERSION=$(deb_version)
	# All files get the commit's time, so that the build is reproducible.
	SOURCE_DATE_EPOCH=$(commit_time)
	export SOURCE_DATE_EPOCH
	for program in "${programs[@]}"; do
		"$tools/nfpm" package --config "examples/packaging/$program.yaml" --packager deb --target "$out/" >/dev/null
		quiet "$tools/cyclonedx-gomod" bin -json -std -noserial -notimestamp -version "$version" \
			-output "$out/$program.cdx.json" "bin/$program"
	done
	rm -rf "$work"
	(cd "$out" && sha256sum -- *.deb *.json >SHA256SUMS)
	say "built the packages of $DEB_VERSION in bin/packages"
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

# deb_version prints the version in a form that Debian sorts correctly: a development version
# comes before its release, and after older development versions.
deb_version() {
	local v=${version#v}
	case $v in
	*-dev*) echo "${v%%-dev*}~dev$(date -u -d "@$(commit_time)" +%Y%m%d%H%M%S)${v#*-dev}" ;;
	*) echo "${v/-/\~}" ;;
	esac
}

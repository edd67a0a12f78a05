# The programs of Kubernetes that the tests run. To be sourced after lib.sh.
# shellcheck shell=bash
# shellcheck disable=SC2154 # root is set by the script that sources this

# need_kubernetes builds the named programs of tests/setup/tools/kubernetes (default: all of them)
# into .test/kubernetes/bin, and exports that directory as KUBERNETES_BIN. With an empty build
# cache, all of them take about 20 CPU minutes and 5 GB, half of it for kube-apiserver.
need_kubernetes() {
	local module=$root/tests/setup/tools/kubernetes program package stamp version minor ldflags
	[ $# -gt 0 ] || set -- kube-apiserver kubectl helm kube-controller-manager kube-scheduler kubelet kube-proxy
	export KUBERNETES_BIN=$root/.test/kubernetes/bin
	mkdir -p "$KUBERNETES_BIN"
	stamp=$(cksum <"$module/go.sum")

	# The components refuse to work with the placeholder version of an unstamped build.
	version=$(awk '$1 == "k8s.io/kubernetes" { print $2 }' "$module/go.mod")
	minor=$(cut -d . -f 2 <<<"$version")
	ldflags="-s -w"
	for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
		ldflags+=" -X $package.gitVersion=$version -X $package.gitMajor=1 -X $package.gitMinor=$minor"
	done

	for program in "$@"; do
		package=k8s.io/kubernetes/cmd/$program
		[ "$program" != helm ] || package=helm.sh/helm/v4/cmd/helm
		# Each program has its own lock: .test/lock would block other worktrees for the whole build.
		(
			flock 7
			bin=$KUBERNETES_BIN/$program
			[ ! -x "$bin" ] || [ "$(cat "$bin.stamp" 2>/dev/null)" != "$stamp" ] || exit 0
			say "building $program into .test/kubernetes/bin (once; up to 10 minutes)"
			# Compiling without inlining and debug information is much faster.
			CGO_ENABLED=0 go -C "$module" build -trimpath -buildvcs=false -gcflags='all=-l -dwarf=false' \
				-ldflags="$ldflags" -o "$bin" "$package" && echo "$stamp" >"$bin.stamp"
		) 7>"$KUBERNETES_BIN/../$program.lock" || die "$program could not be built; see above"
	done
}

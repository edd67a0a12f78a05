# Static checks. Sourced by ./test.
# shellcheck shell=bash

scripts=(build test .ci/run packages/deb.sh tests/install/run tests/install/steps tests/setup/lib.sh tests/setup/postgres.sh tests/setup/kubernetes.sh tests/kubecluster/node.sh tests/setup/images tests/setup/install-postgres examples/etcd/certificates examples/etcd/roles examples/kubernetes/chart/files/create-passwords.sh tests/integration/testdata/archive-wal.sh examples/simplecluster/run examples/docker-compose/run)

lint() {
	local bad f
	say "format and scripts"
	bad=$(gofmt -l cmd internal tests)
	[ -z "$bad" ] || die "not formatted by gofmt: $bad"
	for f in "${scripts[@]}"; do
		bash -n "$f"
	done
	if command -v shellcheck >/dev/null; then shellcheck -x "${scripts[@]}"; fi
	say "alert rules"
	if need_promtool; then
		quiet promtool check config examples/monitoring/prometheus.yaml
		quiet promtool test rules examples/monitoring/alerts_test.yaml
	else
		say "alert rules: skipped: there is no promtool, which comes with Prometheus"
	fi
	say "modules"
	quiet go mod verify
	quiet go mod tidy -diff
}

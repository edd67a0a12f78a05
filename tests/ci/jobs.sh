# What CI runs on each commit, each night, and before a release. Sourced by ./test, which defines the suites.
# shellcheck shell=bash
# shellcheck disable=SC2154 # scenarios.sh sets the lists of scenarios

# The jobs of the scheduled workflow are written as "name: arguments of ./test". SEED stands for the date.
#
# The nightly jobs run every scenario once, and repeat only those that depend on the version of PostgreSQL or on the
# store. Together they should take no more than four hours on 2 cores.
nightly_jobs=(
	"all: all"
	"formats: formats"
	"headers: headers"
	"versions13: versions 13"
	"versions18: versions 18"
	"versions19: versions 19"
	"stores: stores"
	"upgrade: upgrade"
	"from017: upgrade 13 15 -run MajorUpgradeFrom017"
	"subscriptions: upgrade 17 18 -run MajorUpgradeWithManySubscriptions"
	"workloads: workloads"
	"transparency13: transparency 13 -seed SEED -rounds 300"
	"transparency15: transparency 15 -seed SEED -rounds 300"
	"transparency17: transparency 17 -seed SEED -rounds 300"
	"transparency18: transparency 18 -seed SEED -rounds 300"
	"transparency19: transparency 19 -seed SEED -rounds 300"
	"shortsim: sim -seeds 1000 -start SEED0000"
	"shortchaos: chaos -seed SEED -duration 15m"
	"vulncheck: vulncheck"
)

# A release runs these as well, which take more than a day.
release_jobs=(
	"default: default"
	"ci: ci"
	"sim: sim -seeds 3000 -start SEED0000"
	"chaos: chaos -seed SEED -duration 60m"
	"soak: soak -seed SEED"
	"fuzz: fuzz -fuzztime 5m"
	"crashpoints: crashpoints"
	"consul: consul"
	"etcd34: etcd34"
	"apiserver: apiserver"
	"pg13: pg 13"
	"pg17: pg 17"
	"pg18: pg 18"
	"pg19: pg 19"
	"upgrade17to18: upgrade 17 18"
	"patroni: patroni"
	"measure: measure -n 1"
	"bench: bench"
	"compose: compose"
	"install: install"
	"kubernetes: kubernetes"
)

# timed runs a suite in a subshell, so that its variables don't reach the next one, and prints its duration.
timed() {
	local start=$SECONDS command=$*
	("$@")
	say "${command%% Test*} took $((SECONDS - start)) s"
}

# chaos_beside_models gives the processor time that chaos leaves to the suites that run on virtual time.
chaos_beside_models() {
	(
		renice -n 19 -p "$BASHPID" >/dev/null
		timed sim -seeds 30 -skip TestInjectedBugsAreCaught # it tests the simulator, and a plain ./test runs a sample
		timed lease_model
	) &
	local models=$! status=0
	./test chaos -seed 1 -duration 3m -noisy || status=$?
	wait "$models"
	return "$status"
}

# ci runs the same tests with the same seeds on every commit. Together with a plain ./test it must stay
# within 30 minutes on 2 cores.
ci() {
	timed lint
	timed scenarios ./tests/crashpoints -seed=1
	timed with_postgres 18 named_scenarios "${newest_version_scenarios[@]}"
	timed with_upgrade 15 18 named_scenarios TestMajorUpgradeWithWaitingWritesAndRollback "${safety_scenarios[@]}"
	timed transparency 18
	timed chaos_beside_models
	timed workloads -sample
	say "passed in $SECONDS s"
}

all() {
	need cc postgres network jq jdbc drivers chromium procps
	timed lint
	timed build_for_macos
	timed race
	timed sim
	timed lease_model
	timed browser
	timed crashpoints -sample
	timed integration
	timed consul_selection
	timed compose_if_available
	say "passed in $SECONDS s"
}

# versions runs the scenarios that depend on the version of PostgreSQL, with the version $1.
versions() {
	[ $# -gt 0 ] || die "name the major version: ./test versions 13, 15, 17, 18 or 19"
	select_version_tests
	with_postgres "$1" integration -run "$pattern" "${@:2}"
}

# stores runs the scenarios that depend on the store, with each store that "all" doesn't use.
stores() {
	timed with_current_consul consul_selection
	timed etcd34
	timed apiserver
}

# print_job_names prints the names of the jobs as a JSON array, for the workflow's matrix.
print_job_names() { printf '"%s"\n' "${@%%:*}" | paste -sd , | sed 's/.*/[&]/'; }

# scheduled runs the job $1 with the seed $SEED, by default the date. "nightly" and "release" list the jobs instead.
scheduled() {
	local job arguments seed=${SEED:-$(date -u +%Y%m%d)}
	case ${1:-nightly} in
	nightly) print_job_names "${nightly_jobs[@]}" ;;
	release) print_job_names "${nightly_jobs[@]}" "${release_jobs[@]}" ;;
	*)
		for job in "${nightly_jobs[@]}" "${release_jobs[@]}"; do
			[ "${job%%:*}" = "$1" ] || continue
			job=${job#*: }
			read -ra arguments <<<"${job//SEED/$seed}"
			say "./test ${arguments[*]}"
			./test "${arguments[@]}"
			return
		done
		die "scheduled: unknown job '$1'; './test scheduled release' lists them"
		;;
	esac
}

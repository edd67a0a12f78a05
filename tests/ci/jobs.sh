# What CI runs on each commit and each night. Sourced by ./test, which defines the suites.
# shellcheck shell=bash
# shellcheck disable=SC2154 # scenarios.sh sets the lists of scenarios

# The jobs of the scheduled workflow, as "name: arguments of ./test". SEED stands for the date. A
# suite is listed here unless "all" runs the whole of it.
scheduled_jobs=(
	"default: default"
	"ci: ci"
	"all: all"
	"sim: sim -seeds 3000 -start SEED0000"
	"chaos: chaos -seed SEED -duration 60m"
	"soak: soak -seed SEED"
	"fuzz: fuzz -fuzztime 5m"
	"vulncheck: vulncheck"
	"crashpoints: crashpoints"
	"workloads: workloads"
	"consul: consul"
	"etcd34: etcd34"
	"apiserver: apiserver"
	"pg13: pg 13"
	"pg17: pg 17"
	"pg18: pg 18"
	"pg19: pg 19"
	"upgrade: upgrade"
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

# ci runs the same tests with the same seeds on every commit. Together with a plain ./test it must stay
# within 30 minutes on 2 cores, with empty caches.
ci() {
	timed lint
	timed race
	timed sim
	timed lease_model
	timed scenarios ./tests/crashpoints -seed=1
	timed with_postgres 18 named_scenarios "${core_scenarios[@]}" TestTextsOfPostgreSQL
	timed with_upgrade 15 18 named_scenarios TestMajorUpgradeWithWaitingWritesAndRollback "${safety_scenarios[@]}"
	timed ./test chaos -seed 1 -duration 3m -noisy
	timed workloads -sample
	say "passed in $SECONDS s"
}

all() {
	need cc postgres network jq jdbc drivers chromium procps
	timed lint
	timed race
	timed sim
	timed lease_model
	timed browser
	timed crashpoints -sample
	timed integration
	timed consul_selection
	timed with_postgres 18 named_scenarios "${version_scenarios[@]}"
	timed compose_if_available
	say "passed in $SECONDS s"
}

# run_and_record runs ./test with the arguments after the name of the job $1, and writes the outcome to
# tests/results/results.txt and the pages that show it. An interrupted run is not recorded.
run_and_record() {
	local commit status=0 outcome=passed
	commit=$(git rev-parse --short=8 HEAD)
	# Pages are ignored, and so are the results of earlier jobs.
	[ -z "$(git status --porcelain -- ':!*.md' ':!*.svg' ':!*/results.txt')" ] || commit+=.dirty

	trap 'exit 130' INT TERM
	./test "${@:2}" || status=$?
	[ "$status" = 0 ] || outcome=failed

	need_go
	go run ./tests/results "$1" "$outcome" "$(date -u +%F)" "$commit"
	say "recorded in tests/results/results.txt: $1 $outcome"
	return "$status"
}

# scheduled runs the job $1 with the seed $SEED, by default the date. Without an argument it prints the
# names of the jobs as a JSON array, for the workflow's matrix.
scheduled() {
	local job arguments seed=${SEED:-$(date -u +%Y%m%d)}
	if [ $# = 0 ]; then
		printf '"%s"\n' "${scheduled_jobs[@]%%:*}" | paste -sd , | sed 's/.*/[&]/'
		return
	fi

	for job in "${scheduled_jobs[@]}"; do
		[ "${job%%:*}" = "$1" ] || continue
		job=${job#*: }
		read -ra arguments <<<"${job//SEED/$seed}"
		say "./test ${arguments[*]}"
		run_and_record "$1" "${arguments[@]}"
		return
	done
	die "scheduled: unknown job '$1'; './test scheduled' lists them"
}

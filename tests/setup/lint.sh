# Static checks. Sourced by ./test.
# shellcheck shell=bash
# shellcheck disable=SC2154 # ./test sets root

lint() {
	lint_go
	lint_scripts
	lint_workflows
	lint_alert_rules
	lint_documentation
}

lint_go() {
	say "modules"
	quiet go mod verify
	quiet go mod tidy -diff

	say "golangci-lint, including gofmt"
	need_tool golangci-lint github.com/golangci/golangci-lint/v2/cmd/golangci-lint
	"$root/.test/bin/golangci-lint" run
}

build_for_macos() {
	say "stolonctl for macOS"
	GOOS=darwin GOARCH=arm64 go build -o /dev/null ./cmd/stolonctl
}

# shell_scripts prints the files that have a shebang for a shell, or a directive that names one. A shebang
# after the first line belongs to a script that the file writes.
shell_scripts() {
	grep -rnE '^#!.*\b(ba)?sh$|^# shellcheck shell=' build test .ci examples tests \
		--exclude='*.go' --exclude='*.md' --exclude='*.yaml' --exclude-dir=data |
		sed -nE 's/:(1:#!|[0-9]+:# shellcheck ).*//p' | sort -u
}

lint_scripts() {
	local scripts script
	mapfile -t scripts < <(shell_scripts)
	say "${#scripts[@]} shell scripts"
	for script in "${scripts[@]}"; do
		bash -n "$script"
	done
	if need_debian_program shellcheck shellcheck; then
		shellcheck -x "${scripts[@]}"
	else
		skip shellcheck "it is not installed"
	fi
}

lint_workflows() {
	say "workflows"
	need_tool actionlint github.com/rhysd/actionlint/cmd/actionlint
	"$root/.test/bin/actionlint" .github/workflows/*.yml
}

lint_alert_rules() {
	say "alert rules"
	quiet go test -vet=off -tags integration ./tests/deployment/chart -run TestAlertsAreGenerated
	if need_debian_program promtool prometheus; then
		quiet promtool check config examples/monitoring/prometheus.yaml
		quiet promtool test rules examples/monitoring/alerts_test.yaml
	else
		skip "alert rules" "promtool is not installed"
	fi
}

lint_documentation() {
	say "the table of measured times, and the documentation site"
	quiet go test -vet=off ./tests/bench/chart
	if find_mkdocs || as_root; then
		need mkdocs
		./build site
	else
		skip "the documentation site" "MkDocs is not installed; './build site' says what to install"
	fi
}

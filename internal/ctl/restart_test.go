package ctl

import (
	"strings"
	"testing"
)

func TestRestartPreconditions(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.mustFail("name a keeper, or use --all", "", "restart")
	f.mustFail("name a keeper, or use --all", "", "restart", "--all", "keeper0")
	f.mustFail("--timeout must be positive", "", "restart", "--all", "--timeout=0s")
	f.mustFail("not restarted: this keeper doesn't exist", "", "restart", "keeper9")
	f.mustFail("not restarted: keeper keeper0 runs a version that doesn't support this", "", "restart", "keeper0")
	r := f.run("", "restart", "--pending")
	if r.code != 0 || !strings.Contains(r.stderr, "no PostgreSQL needs a restart") {
		t.Errorf("restart --pending: %+v", r)
	}
}

// A failover may move the master while the prompt waits for an answer.
func TestKeeperElectedDuringPromptIsNotRestarted(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.upgradeProcesses()
	f.markStreaming("keeper2")
	f.columns, f.stdin = 80, yesAfter(func() { f.elect("keeper2") })

	r := f.run("", "restart", "keeper2")
	if r.code != 1 || !strings.Contains(r.stderr, "keeper2: not restarted: the master has moved in the meantime") {
		t.Errorf("restart: %+v", r)
	}
}

package ctl

import (
	"strings"
	"testing"
)

func TestWhatIsRestartedIsToldBefore(t *testing.T) {
	b := newBench(t)
	b.load("async")
	b.fails("name a keeper, or use --all", "", "restart")
	b.fails("name a keeper, or use --all", "", "restart", "--all", "keeper0")
	b.fails("--timeout must be positive", "", "restart", "--all", "--timeout=0s")
	b.fails("not restarted: this keeper doesn't exist", "", "restart", "keeper9")
	b.fails("not restarted: keeper keeper0 runs a version that doesn't support this", "", "restart", "keeper0")
	if r := b.run("", "restart", "--pending"); r.code != 0 || !strings.Contains(r.errout, "no PostgreSQL needs a restart") {
		t.Errorf("restart --pending: %+v", r)
	}
}

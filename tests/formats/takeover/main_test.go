//go:build integration

// Package takeover starts clusters with the programs of an earlier commit, and lets the present programs take over.
// It also records the fixtures of package formats. "./test formats" runs it. Start with TestRollingUpdate.
package takeover

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

const timeout = 90 * time.Second

// shared returns a subdirectory of the directory that ./test has prepared: "earlier" and "present" have programs, and
// "recorded" receives the fixtures.
func shared(name string) string { return filepath.Join(os.Getenv("STOLON_TEST_SHARED_DIR"), name) }

func TestMain(m *testing.M) {
	if os.Getenv("STOLON_TEST_SHARED_DIR") == "" {
		fmt.Fprintln(os.Stderr, "takeover: run these tests with ./test formats")
		os.Exit(2)
	}
	harness.SetDefaultParallelism(4)
	harness.UsePrograms(shared("earlier"))
	os.Exit(harness.RunUnprivileged(m.Run))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A gate counts the runs of a command, and can block them. Unlike a log, it is the same for every release.
type gate struct {
	t    *testing.T
	path string // the prefix of its files
}

func newGate(t *testing.T) gate {
	g := gate{t: t, path: filepath.Join(t.TempDir(), "gate")}
	t.Cleanup(g.open)
	return g
}

// before returns a line for the shell that passes the gate and runs the command. A run that was blocked fails once the
// gate opens, because its keeper has been killed by then.
func (g gate) before(command string) string {
	const line = "echo >>GATE.runs; if [ -e GATE.closed ]; then touch GATE.blocked; " +
		"while [ -e GATE.closed ]; do sleep 0.1; done; exit 1; fi; "
	return strings.ReplaceAll(line, "GATE", g.path) + command
}

func (g gate) close() { servers.WriteFile(g.t, g.path+".closed", "") }

func (g gate) open() { _ = os.Remove(g.path + ".closed") } // it may be open

func (g gate) awaitBlocked() {
	g.t.Helper()
	harness.Await(g.t, timeout, "the command has begun", func() (string, bool) {
		_, err := os.Stat(g.path + ".blocked")
		return fmt.Sprint(err), err == nil
	})
}

func (g gate) runs() int {
	newlines, _ := os.ReadFile(g.path + ".runs") // it is missing before the first run
	return len(newlines)
}

// A gatedCluster is a cluster of the earlier programs, whose keepers run pg_basebackup, pg_rewind and pg_upgrade
// through gates.
type gatedCluster struct {
	*harness.Cluster
	t                           *testing.T
	baseBackup, rewind, upgrade gate
}

// start returns a healthy cluster with as many sentinels as proxies. Its timeouts cause no failover on a busy machine.
func start(t *testing.T, keepers, proxies int, more harness.Spec) gatedCluster {
	c := gatedCluster{t: t, baseBackup: newGate(t), rewind: newGate(t), upgrade: newGate(t)}
	newer := gatedPrograms(t, os.Getenv("NEWER_PGBIN"), map[string]gate{"pg_upgrade": c.upgrade})
	bin := gatedPrograms(t, harness.PGBin(), map[string]gate{"pg_basebackup": c.baseBackup, "pg_rewind": c.rewind})

	spec := harness.FastSpec(more)
	spec["failInterval"] = "20s"
	spec["silenceTimeout"] = "20s"
	spec["maxStandbyLag"] = 1 << 30
	c.Cluster = harness.Start(t, harness.Options{
		Keepers: keepers, Sentinels: proxies, Proxies: proxies, Spec: spec,
		Keeper: func(k *harness.Keeper) { k.Flags = []string{"--pg-bin-path=" + bin, "--pg-upgrade-bin-path=" + newer} },
	})
	return c
}

// gatedPrograms returns a directory with the programs in bin, of which some are behind gates.
func gatedPrograms(t *testing.T, bin string, gates map[string]gate) string {
	dir := t.TempDir()
	programs, err := os.ReadDir(bin)
	for _, p := range programs {
		original, replacement := filepath.Join(bin, p.Name()), filepath.Join(dir, p.Name())
		g, isGated := gates[p.Name()]
		if !isGated {
			err = errors.Join(err, os.Symlink(original, replacement))
			continue
		}
		run := "exec " + original + ` "$@"`
		script := "#!/bin/sh\nfor arg; do case $arg in -V | --version | --help | --check) " + run + " ;; esac; done\n" +
			g.before(run) + "\n"
		err = errors.Join(err, os.WriteFile(replacement, []byte(script), 0o700))
	}
	must(t, err)
	return dir
}

func (c gatedCluster) awaitSynchronous() {
	c.t.Helper()
	harness.Await(c.t, timeout, "the cluster is healthy and synchronous", func() (string, bool) {
		return c.IsHealthyAndSynchronous(len(c.Keepers))
	})
}

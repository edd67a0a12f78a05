package ctl

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

func TestFailkeeperAndRemovekeeper(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	for _, command := range []string{"failkeeper", "removekeeper"} {
		f.mustFail("too many arguments", "", command, "a", "b")
		f.mustFail("keeper uid required", "", command)
		f.mustFail("keeper doesn't exist", "", command, "nobody")
	}
	f.mustFail("keeper assigned db is the current cluster master db.", "", "removekeeper", "keeper1")
	f.mustRun("", "failkeeper", "--force", "keeper1")
	if !f.data().Keepers["keeper1"].Status.ForceFail {
		t.Error("failkeeper did nothing")
	}
	f.mustRun("", "removekeeper", "keeper2")
	cd := f.data()
	removed := cd.Keepers["keeper2"] == nil && cd.DBOf("keeper2") == nil
	if !removed || len(cd.Keepers) != 2 || len(cd.DBs) != 2 {
		t.Errorf("removekeeper left keepers %q, dbs %q", cluster.SortedKeys(cd.Keepers), cluster.SortedKeys(cd.DBs))
	}
	f.markStopping("keeper0")
	f.mustRun("", "removekeeper", "keeper0")
	f.publishCandidates()
	if r := f.run("", "failkeeper", "--force", "keeper1"); r.code != 0 ||
		!strings.Contains(r.stderr, "no keeper can take over") {
		t.Errorf("failkeeper of the only keeper: %+v", r)
	}
}

// Without a sentinel the change takes effect when the next one starts, even if the master has recovered by then.
func TestCommandsWarnIfNoSentinelRuns(t *testing.T) {
	for _, args := range [][]string{{"failkeeper", "keeper0"}, {"promote", "--yes"}} {
		f := newFixture(t)
		f.load("async")
		if args[0] == "promote" {
			f.mustRun("", "init", "-y", `{"initMode":"pitr","role":"standby","pitrConfig":{"dataRestoreCommand":"x"},`+
				`"standbyConfig":{},"pgParameters":{"archive_mode":"off"}}`)
		}
		for _, prefix := range []string{f.store.Raw().SentinelKey(""), f.store.Raw().ElectionKey()} {
			snap, err := f.store.Raw().List(t.Context(), prefix)
			if err != nil {
				t.Fatal(err)
			}
			for _, pair := range snap.Pairs {
				if _, err := f.store.Raw().Commit(t.Context(), nil, []kv.Op{{Key: pair.Key, Delete: true}}); err != nil {
					t.Fatal(err)
				}
			}
		}
		if r := f.run("", args...); r.code != 0 || !strings.Contains(r.stderr, "WARNING: no sentinel is running") {
			t.Errorf("stolonctl %q without a sentinel: %+v", args, r)
		}
		if args[0] == "failkeeper" {
			r := f.run("", "failkeeper", "--dry-run", "keeper1")
			if !strings.Contains(r.stdout, "takes over") || !strings.Contains(r.stderr, "no sentinel is running") {
				t.Errorf("failkeeper --dry-run of the master: %+v, want that it is replaced, and the warning", r)
			}
		}
	}
}

func TestFailkeeperDryRunChangesNothing(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	before := f.server.Revision()
	for uid, want := range map[string]string{
		"keeper1": "Keeper keeper1 has the master. ", "keeper0": "Keeper keeper0 has a standby for which no commit waits",
	} {
		if out := f.mustRun("", "failkeeper", "--force", "--dry-run", uid); !strings.HasPrefix(out, want) {
			t.Errorf("failkeeper --dry-run %s printed %q, want %q", uid, out, want)
		}
	}
	f.mustFail("keeper doesn't exist", "", "failkeeper", "--dry-run", "nobody")
	if f.server.Revision() != before {
		t.Error("failkeeper --dry-run wrote")
	}
}

// Scripts of 0.17 may run on a terminal, as with "kubectl exec -it", and nobody would answer.
func TestFailkeeperWarnsWithoutPromptOnTerminal(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.columns = 80
	r := f.run("", "failkeeper", "--force", "keeper1")
	if r.code != 0 || !f.data().Keepers["keeper1"].Status.ForceFail ||
		!containsAll(r.stderr, "takes over", "stolonctl switchover") {
		t.Errorf("failkeeper of the master: %+v; want a warning, and the keeper marked as failed", r)
	}
}

// With 0.17, a long failInterval is the way to turn automatic failover off.
func TestFailKeeperWithAFailIntervalOfAYear(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.mustRun("", "update", "--patch", `{"failInterval": "8760h"}`)

	f.mustRun("", "failkeeper", "--force", "keeper1")
	if !f.data().Keepers["keeper1"].Status.ForceFail {
		t.Error("the master's keeper is not marked as failed")
	}
}

func TestFailkeeperSaysWhenCommitsMayBeLost(t *testing.T) {
	for name, wantRisk := range map[string]bool{"async": true, "sync": false} {
		for _, flag := range []string{"--dry-run", "--yes", "--yes=false"} {
			f := newFixture(t)
			f.load(name)
			r := f.run("", "failkeeper", "--force", flag, f.data().Master().Spec.KeeperUID)
			text := r.stdout + r.stderr
			if r.code != 0 || strings.Contains(text, "MAY BE LOST") != wantRisk || !containsAll(text, "stolonctl switchover") {
				t.Errorf("%s: failkeeper %s: %+v, want the switchover, and the risk: %t", name, flag, r, wantRisk)
			}
			if flag != "--dry-run" && r.stdout != "" {
				t.Errorf("%s: failkeeper %s printed %q to stdout, where 0.17 prints nothing", name, flag, r.stdout)
			}
		}
	}
}

func TestRemovekeeperWarnsIfTheClusterDependsOnTheStandby(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.mustRun("", "update", "-p", `{"synchronousReplication":true,"minSynchronousStandbys":2,"maxSynchronousStandbys":2}`)
	f.publishCandidates("keeper0")
	f.markStopping("keeper1")

	r := f.run("", "removekeeper", "keeper0")
	if r.code != 0 || r.stdout != "" || !containsAll(r.stderr, "the only one that could take over",
		"commits that no other standby has", "ALL WRITES WAIT", "registers again", "removed keeper keeper0") {
		t.Errorf("removekeeper: %+v", r)
	}
}

// The election uses later positions than the command has read, so the best candidate may not be the one elected.
func TestFailkeeperNamesEveryCandidate(t *testing.T) {
	for want, candidates := range map[string][]string{
		" keeper2 takes over":                 {"keeper2"},
		" One of keeper2, keeper0 takes over": {"keeper2", "keeper0"},
	} {
		f := newFixture(t)
		f.load("async")
		f.upgradeProcesses()
		f.publishCandidates(candidates...)
		if out := f.mustRun("", "failkeeper", "--dry-run", "keeper1"); !strings.Contains(out, want) {
			t.Errorf("with the candidates %q, failkeeper --dry-run printed %q, want %q", candidates, out, want)
		}
	}
}

// The fixture's leader runs 0.17, and would elect a standby that lags.
func TestFailkeeperLeavesAWorkingMasterWhoseStandbysLag(t *testing.T) {
	for name, tt := range map[string]struct {
		cluster    string
		change     func(master *cluster.PostgresState)
		wantMarked bool
	}{
		"caught up":   {"async", func(*cluster.PostgresState) {}, true},
		"lagging":     {"async", func(m *cluster.PostgresState) { m.XLogPos += 1000 }, false},
		"synchronous": {"sync", func(m *cluster.PostgresState) { m.XLogPos += 1000 }, true},
		"down":        {"async", func(m *cluster.PostgresState) { m.XLogPos, m.Healthy = m.XLogPos+1000, false }, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			f.load(tt.cluster)
			master := f.data().Master().Spec.KeeperUID
			f.daemons.Go(func() {
				time.Sleep(time.Second) // the report comes after the command has started
				f.updateKeeperInfo(master, func(info *cluster.KeeperInfo) { tt.change(info.PostgresState) })
			})

			r := f.run("", "failkeeper", master)
			f.daemons.Wait()
			marked := f.data().Keepers[master].Status.ForceFail
			if marked != tt.wantMarked || marked != (r.code == 0) || marked == strings.Contains(r.stderr, "--force") {
				t.Errorf("%s: got %+v and marked %t, want %t", name, r, marked, tt.wantMarked)
			}
		})
	}
}

//go:build integration

package crashpoints

import (
	"maps"
	"strconv"
	"testing"
	"time"

	"stolon/tests/crashpoints/intercept"
	"stolon/tests/lib/harness"
)

const (
	timeout = 2 * time.Minute
	// These keep the test's own share of the CPU small.
	writeDelay   = 100 * time.Millisecond
	pollInterval = 200 * time.Millisecond
	// rowsPerWriter separates the row numbers of a trial's writers.
	rowsPerWriter = 1_000_000
)

// A trial is one run of a scenario, with at most one crash.
type trial struct {
	*harness.Cluster
	t     *testing.T
	env   *environment
	calls *callServer
	// writers has all that were started. Only the last one may be running.
	writers   []*harness.Writer
	restarted bool
}

func newTrial(t *testing.T, env *environment, c crash) *trial {
	return &trial{t: t, env: env, calls: startCallServer(t, c)}
}

// runTrial runs a scenario until the cluster has converged, and checks that each running instance has every
// acknowledged row.
func runTrial(t *testing.T, env *environment, s scenario, c crash) *trial {
	tr := newTrial(t, env, c)
	defer tr.calls.end()
	outcome := s.run(tr)

	tr.awaitConvergence(outcome)
	tr.calls.end()
	tr.awaitConvergence(outcome) // the crash may have come during the last check

	tr.stopWriter()
	master, standbys := tr.Roles()
	tr.checkRows(master, outcome)
	if t.Failed() {
		t.FailNow()
	}
	for _, standby := range standbys {
		position := master.SQL().Query("select pg_current_wal_flush_lsn()")
		standby.SQL().AwaitQuery(timeout, "select pg_last_wal_replay_lsn() >= '"+position+"'", "true")
		tr.checkRows(standby, outcome)
	}
	return tr
}

// awaitConvergence waits until the cluster is healthy, replicates synchronously, and has acknowledged a new row.
// Meanwhile it starts a killed keeper again.
func (tr *trial) awaitConvergence(o outcome) {
	acked := -1 // since it is healthy

	harness.AwaitEvery(tr.t, pollInterval, timeout, "the cluster has converged", func() (string, bool) {
		observed, ok := "a keeper was killed", !tr.restartKilledKeeper()
		if ok && o.hasHappened != nil {
			observed, ok = "the scenario is in progress", o.hasHappened()
		}
		if ok {
			observed, ok = tr.IsHealthyAndSynchronous(o.dbs)
		}
		if !ok {
			acked = -1
			return observed, false
		}

		writer := tr.writers[len(tr.writers)-1] // hasHappened may have started it
		if acked < 0 {
			acked = writer.Acked()
		}
		return "the cluster is healthy, but acknowledges no row", writer.Acked() > acked
	})
}

// restartKilledKeeper reports whether there was one. It is up to the keeper to start PostgreSQL.
func (tr *trial) restartKilledKeeper() bool {
	k := tr.calls.crashedKeeper()
	if k == nil || tr.restarted || tr.calls.crash.victim == postgresOnly {
		return false
	}
	tr.restarted = true
	k.AwaitExit(timeout)
	k.Start()
	return true
}

func (tr *trial) checkRows(k *harness.Keeper, o outcome) {
	for _, w := range tr.writers {
		if lost := w.Lost(k.SQL()); len(lost) > 0 {
			tr.t.Errorf("%s lacks %d of %d acknowledged rows: %v", k.UID, len(lost), w.Acked(), lost)
		}
	}
	if got := k.SQL().Query("select count(*) from archived where n > 0"); got != strconv.Itoa(o.archivedRows) {
		tr.t.Errorf("%s has %s rows of the archive, want %d", k.UID, got, o.archivedRows)
	}
}

// spec returns a spec whose timeouts cause no failover on a loaded machine, merged with more.
func spec(more harness.Spec) harness.Spec {
	s := harness.FastSpec(harness.Spec{
		"synchronousReplication": true,
		"failInterval":           "20s",
		"silenceTimeout":         "20s",
		"proxyTimeout":           "15s",
		"maxStandbyLag":          1 << 30,
		"maxStandbys":            4,
		"pgParameters":           parameters(nil),
	})
	maps.Copy(s, more)
	return s
}

func parameters(more map[string]string) map[string]string {
	p := harness.Parameters(map[string]string{
		"max_connections":       "20",
		"bgwriter_lru_maxpages": "0", // a standby that writes a page advances the timeline in pg_control
	})
	maps.Copy(p, more)
	return p
}

// adopting returns the part of a spec that makes a cluster from a keeper's data.
func adopting(keeperUID string) harness.Spec {
	return harness.Spec{"initMode": "existing", "existingConfig": harness.Spec{"keeperUID": keeperUID}}
}

// create starts a sentinel and a proxy, and adds keepers without starting them.
func (tr *trial) create(keepers int, more harness.Spec) {
	tr.Cluster = harness.Start(tr.t, harness.Options{
		Store: tr.env.store, BeforeStart: tr.env.useNewName, Flags: []string{"--store-timeout=5s"},
		Proxies: 1, Spec: spec(more), NoWait: true,
	})
	for range keepers {
		tr.AddKeeper().Env = []string{intercept.AddressVariable + "=" + tr.calls.address}
	}
}

func (tr *trial) startKeepers() {
	for _, k := range tr.Keepers {
		k.Start()
	}
}

// startFromTemplate starts a cluster, and waits until it is healthy.
func (tr *trial) startFromTemplate(keepers int, more harness.Spec) {
	s := adopting("keeper0")
	s["pgHBA"] = []string{"host all all all md5"}
	maps.Copy(s, more)
	tr.create(keepers, s)
	tr.env.copyTemplate(tr.t, tr.Keepers[0])
	tr.startKeepers()
	tr.awaitHealthy()
}

func (tr *trial) awaitHealthy() {
	harness.AwaitEvery(tr.t, pollInterval, timeout, "the cluster is healthy", func() (string, bool) {
		return tr.IsHealthyAndSynchronous(len(tr.Keepers))
	})
}

// startWithNewMaster starts a cluster with a writer, changes its master, and writes a few WAL segments. The last
// restartpoint of each standby is then on the previous timeline.
func (tr *trial) startWithNewMaster(keepers int, more harness.Spec) (master, syncStandby *harness.Keeper) {
	tr.startFromTemplate(keepers, more)
	writer := tr.startWriter()
	master = tr.switchOver()
	for range 3 {
		writer.AwaitRows(tr.t, timeout, 1)
		master.SQL().Query("select pg_switch_wal()")
	}
	writer.AwaitRows(tr.t, timeout, 1)
	tr.awaitHealthy()
	return master, tr.SyncStandby()
}

// switchOver returns the new master once the cluster is healthy. It repeats a switchover that has timed out.
func (tr *trial) switchOver() *harness.Keeper {
	old, _ := tr.Roles()
	master := old
	harness.AwaitEvery(tr.t, pollInterval, timeout, "the master has changed", func() (string, bool) {
		_, stderr, _ := tr.RunCtl("", "switchover", "--yes", "--to="+tr.SyncStandby().UID)
		tr.awaitHealthy()
		master, _ = tr.Roles()
		return stderr, master != old
	})
	return master
}

// recordByRole begins the recording, with the roles that the keepers have now.
func (tr *trial) recordByRole() {
	master, standbys := tr.Roles()
	roles := map[string]*harness.Keeper{"master": master, "sync": tr.SyncStandby()}
	for _, k := range standbys {
		if k != roles["sync"] {
			roles["async"] = k
		}
	}
	tr.calls.begin(roles)
}

// startWriter starts a client of the proxy, which need not accept writes yet.
func (tr *trial) startWriter() *harness.Writer {
	w := harness.StartWriterOfExistingTable(len(tr.writers)*rowsPerWriter, tr.Proxies[0].SQL())
	w.Throttle(writeDelay)
	tr.writers = append(tr.writers, w)
	return w
}

func (tr *trial) stopWriter() { tr.writers[len(tr.writers)-1].Stop() }

func (tr *trial) killEverything() {
	tr.Sentinels[0].Kill()
	tr.Proxies[0].Kill()
	for _, k := range tr.Keepers {
		k.Kill()
	}
	for _, k := range tr.Keepers {
		k.KillAllOfPostgres()
	}
}

// hasOtherMaster returns a condition that holds when the master is not on that keeper.
func (tr *trial) hasOtherMaster(than *harness.Keeper) func() bool {
	return func() bool {
		cd, err := tr.TryData()
		return err == nil && cd.Master().Spec.KeeperUID != than.UID
	}
}

//go:build integration

package integration

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// twoSites starts a cluster and a standby cluster of it, each with its own store.
func twoSites(t *testing.T, keepers int, more harness.Spec) (a, b *harness.Cluster) {
	spec := harness.FastSpec(harness.Spec{"failInterval": "20s", "silenceTimeout": "20s"})
	maps.Copy(spec, more)
	options := harness.Options{Keepers: keepers, Proxies: 1, Spec: spec, Flags: []string{"--store-timeout=5s"}}
	a = harness.Start(t, options)
	a.Proxies[0].SQL().Query("create table written (n int primary key)")

	maps.Copy(spec, a.StandbyClusterSpec())
	return a, harness.Start(t, options)
}

func demoteArgs(c *harness.Cluster, upstream harness.Spec) []string {
	return []string{"demote", "--yes", "--file", c.WriteSpec(harness.Spec{"standbyConfig": upstream})}
}

// demote returns the token, which is the last word of the output.
func demote(t *testing.T, c *harness.Cluster, upstream harness.Spec) string {
	t.Helper()
	out := c.Ctl(demoteArgs(c, upstream)...)
	t.Log(out)
	words := strings.Fields(out)
	return words[len(words)-1]
}

func wantRefusal(t *testing.T, c *harness.Cluster, text string, args ...string) {
	t.Helper()
	if _, stderr, code := c.RunCtl("", args...); code != 1 || !strings.Contains(stderr, text) {
		t.Fatalf("stolonctl %s: exit status %d and %q, want 1 and %q", args[0], code, stderr, text)
	}
}

// protocol.md W5 and W6. Both sites use one archive, and a client tries to write at each of them all the time.
func TestSitesSwapRoles(t *testing.T) {
	t.Parallel()
	archive := harness.NewArchive(t)
	a, b := twoSites(t, 3, harness.Spec{"synchronousReplication": true, "pgParameters": harness.Parameters(
		map[string]string{
			"archive_mode": "on", "archive_command": archive.ArchiveCommand(), "restore_command": archive.RestoreCommand(),
		})})
	master, _ := a.Roles()
	backup := archive.BackUp(master)

	writers, dbs := map[*harness.Cluster]*harness.Writer{}, map[*harness.Cluster][]string{}
	for i, site := range []*harness.Cluster{a, b} {
		writers[site] = harness.StartWriterOfExistingTable(i*100_000_000, site.Proxies[0].SQL())
		writers[site].Throttle(10 * time.Millisecond)
		dbs[site] = cluster.SortedKeys(site.Data().DBs)
	}

	from, to := a, b
	var pauses []time.Duration
	swaps := 2
	if harness.FullSize() {
		swaps = 10
	}
	for swap := range swaps {
		from.AwaitSynchronous(waitTimeout)
		writers[from].AwaitRows(t, waitTimeout, 20)
		// Without the archive, the demoted master shuts down with WAL that it has yet to archive.
		archive.SetWritable(swap%2 == 0)
		upstream := to.StandbyConfig()
		upstream["archiveRecoverySettings"] = harness.Spec{"restoreCommand": archive.RestoreCommand()}

		began := time.Now()
		token := demote(t, from, upstream)
		demoted := time.Now()
		to.Ctl("promote", "--token", token)
		writers[to].AwaitRows(t, waitTimeout, 20)
		pauses = append(pauses, harness.Gap(began, writers[a], writers[b]).Round(time.Millisecond))
		archive.SetWritable(true)

		promoted := writers[to].FirstSince(began)
		last := to.Proxies[0].SQL().Query("select pg_current_wal_flush_lsn()")
		for _, k := range slices.Concat(a.Keepers, b.Keepers) {
			k.SQL().AwaitQuery(waitTimeout,
				"select not pg_is_in_recovery() or pg_last_wal_replay_lsn() >= '"+last+"'", "true")
		}
		if late := writers[from].FirstSince(promoted); promoted.Before(demoted) || !late.IsZero() {
			t.Fatalf("both sites accepted writes: demoted at %v, the other wrote at %v, this one at %v", demoted, promoted, late)
		}
		from.AwaitHealthy(waitTimeout, 3)
		to.AwaitHealthy(waitTimeout, 3)
		from, to = to, from
	}
	t.Logf("writes paused for %v", pauses)

	writers[a].Stop()
	writers[b].Stop()
	segment := from.Proxies[0].SQL().Query("select pg_walfile_name(pg_switch_wal())")
	from.Proxies[0].SQL().AwaitQuery(waitTimeout,
		"select last_archived_wal >= '"+segment+"' from pg_stat_archiver", "true")
	for _, site := range []*harness.Cluster{a, b} {
		if now := cluster.SortedKeys(site.Data().DBs); !slices.Equal(now, dbs[site]) {
			t.Errorf("a member was resynced: the dbs are %v, and were %v", now, dbs[site])
		}
		wantLoggedAs(t, site, "a demotion")
		texts := site.Ctl("history") + site.Sentinels[0].Log() + site.Proxies[0].Log()
		for _, k := range site.Keepers {
			harness.Await(t, waitTimeout, k.UID+" has all rows and no backlog", func() (string, bool) {
				lost := slices.Concat(writers[a].Lost(k.SQL()), writers[b].Lost(k.SQL()))
				backlog, _ := filepath.Glob(k.PGDir() + "*backlog*/0*") // a valid pattern
				return fmt.Sprint(lost, backlog), len(lost)+len(backlog) == 0
			})
			texts += k.Log()
		}
		if strings.Contains(texts, harness.ReplicationPassword) {
			t.Error("the password is in a log or in the history")
		}
	}
	restored := harness.Restore(t, backup)
	writers[a].WantAll(t, restored)
	writers[b].WantAll(t, restored)
}

// protocol.md W6.
func TestPromotionRefusesWrongAndWithdrawnTokens(t *testing.T) {
	t.Parallel()
	a, b := twoSites(t, 1, nil)
	original := a.Ctl("spec")
	wantRefusal(t, a, "leads to a primary", demoteArgs(a, a.StandbyConfig())...)

	// A dry run makes the same checks.
	awaitStatus(t, a, waitTimeout, "healthy", func(s status) bool { return s.Condition == "healthy" })
	nowhere := harness.Spec{"standbySettings": harness.Spec{"primaryConninfo": "host=127.0.0.1 port=1 user=repl"}}
	wantRefusal(t, a, "connect to the other site", append(demoteArgs(a, nowhere), "--dry-run")...)
	wantRefusal(t, a, "leads to a primary", append(demoteArgs(a, a.StandbyConfig()), "--dry-run")...)

	// Writes would pause until the other site's replay is resumed.
	b.Keepers[0].SQL().Query("select pg_wal_replay_pause()")
	wantRefusal(t, a, "took longer than", append(demoteArgs(a, b.StandbyConfig()), "--timeout=3s")...)
	dryRun := append(demoteArgs(a, b.StandbyConfig()), "--dry-run")
	a.WantCtl(0, "replay lags or is paused", dryRun...)
	b.Keepers[0].SQL().Query("select pg_wal_replay_resume()")

	harness.Await(t, waitTimeout, "the dry run no longer warns", func() (string, bool) {
		_, stderr, code := a.RunCtl("", dryRun...)
		if code != 0 {
			t.Fatalf("the dry run: exit status %d and %q, want 0", code, stderr)
		}
		return stderr, !strings.Contains(stderr, "WARNING")
	})
	text := demote(t, a, b.StandbyConfig())
	for _, format := range []string{"text", "table", "yaml"} {
		if out, _, _ := a.RunCtl("", "status", "--format", format); !strings.Contains(out, text) ||
			strings.Contains(out, "another cluster") {
			t.Errorf("status as %s lacks the token %s, or warns of a foreign archive:\n%s", format, text, out)
		}
	}
	wantRefusal(t, a, `use "stolonctl promote"`, "update", "--patch", `{"role": "master"}`)
	wantRefusal(t, a, "own demotion", "promote", "--token", text)
	b.Ctl("promote", "--token", text, "--dry-run")

	// A site that has diverged has another record at the token's position.
	token, _ := cluster.ParseToken(text)
	foreign, diverged := token, token
	foreign.SystemID = "1"
	diverged.Checksum++
	wantRefusal(t, b, "the token is of system 1", "promote", "--token", foreign.String())
	wantRefusal(t, b, "other WAL", "promote", "--token", diverged.String())

	// Without a confirmation it is a failover, whose question gets no answer here.
	a.Proxies[0].Stop()
	wantRefusal(t, b, "this is a failover, which loses any commits", "promote", "--token", text, "--timeout=8s")
	wantRefusal(t, b, "the token is of system 1", "promote", "--token", foreign.String(), "--yes")

	// The demoted site takes over again, and the other one doesn't get its new WAL.
	b.Keepers[0].SignalServer("startup", unix.SIGSTOP)
	a.Ctl("promote", "--yes")
	a.Proxies[0].Start()
	w := harness.StartWriterOfExistingTable(0, a.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 5)
	wantRefusal(t, b, "may accept writes", "promote", "--token", text, "--yes")
	b.Keepers[0].SignalServer("startup", unix.SIGCONT)
	a.Ctl("update", original)

	// The other site is promoted too, and writes past the position of the next token, which there must not be.
	harness.Await(t, waitTimeout, "promote warns that the other site streams", func() (string, bool) {
		_, stderr, _ := b.RunCtl("", "promote", "--dry-run")
		return stderr, strings.Contains(stderr, "BOTH SITES ACCEPT WRITES")
	})
	_, stderr, code := b.RunCtl("", "promote", "--yes")
	if code != 0 || !strings.Contains(stderr, "BOTH SITES ACCEPT WRITES") || !strings.Contains(stderr, "promoted: ") {
		t.Fatalf("promote beside a primary that streams: exit status %d and %q, want a warning and a result", code, stderr)
	}
	b.Keepers[0].SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	b.Keepers[0].SQL().Query("create table diverged as select generate_series(1, 100000)")
	wantRefusal(t, a, "leads to a primary", demoteArgs(a, b.StandbyConfig())...)
	wantRefusal(t, b, "not verified", "promote", "--token", text)
	w.WantAll(t, a.Keepers[0].SQL())
}

// The keepers' own connections to the other site honor libpq's variables, or name the one that they can't honor.
func TestSitesSwapRolesWithVariablesOfLibpq(t *testing.T) {
	t.Parallel()
	a, b := twoSites(t, 1, nil)
	restart := func(c *harness.Cluster, variable string) {
		k := c.Keepers[0]
		k.Env = []string{"PGGSSENCMODE=disable", "PGCLIENTENCODING=LATIN1", "PGDATESTYLE=ISO", variable}
		k.Restart()
		c.AwaitHealthy(waitTimeout, 1)
		c.Proxies[0].SQL().AwaitQuery(waitTimeout, "select 1", "1")
	}

	restart(a, "PGCHANNELBINDING=require")
	wantRefusal(t, a, "PGCHANNELBINDING", demoteArgs(a, b.StandbyConfig())...)

	restart(a, "PGREQUIREAUTH=scram-sha-256")
	restart(b, "PGREQUIREAUTH=scram-sha-256")
	b.Ctl("promote", "--token", demote(t, a, b.StandbyConfig()))
	b.Proxies[0].SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
}

// protocol.md W5. The demoted master and its standby would follow each other, and no site would accept writes.
func TestDemotionRefusesOwnStandby(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(nil)})
	awaitStatus(t, c, waitTimeout, "healthy", func(s status) bool { return s.Condition == "healthy" })
	_, standbys := c.Roles()

	args := demoteArgs(c, c.StandbyConfigAt("127.0.0.1", standbys[0].Port))
	want := "leads to keeper " + standbys[0].UID + " of this cluster"
	wantRefusal(t, c, want, args...)
	wantRefusal(t, c, want, append(args, "--dry-run")...)
	c.Proxies[0].SQL().Query("create table still_writable ()")
}

// protocol.md W5. A suspended background worker holds the shutdown before its checkpoint.
func TestInterruptedDemotionPublishesNoToken(t *testing.T) {
	t.Parallel()
	a, b := twoSites(t, 1, nil)
	k := a.Keepers[0]
	w := harness.StartWriterOfExistingTable(0, a.Proxies[0].SQL())
	w.Throttle(10 * time.Millisecond)

	interrupt := func(fault func(ctl *harness.Process)) {
		t.Helper()
		w.AwaitRows(t, waitTimeout, 5)
		a.AwaitHealthy(waitTimeout, 1)
		mark := k.Mark()
		k.SignalServer("logical replication launcher", unix.SIGSTOP)
		ctl := a.StartCtl(demoteArgs(a, b.StandbyConfig())...)
		k.AwaitLog(waitTimeout, mark, "received fast shutdown request")
		fault(ctl)
		w.AwaitRows(t, waitTimeout, 5)
		ctl.AwaitExit(waitTimeout)
		if token := a.Data().UnusedToken(); token != "" || strings.Contains(ctl.Log(), "promote --token ") {
			t.Fatalf("token %q was published:\n%s", token, ctl.Log())
		}
	}
	interrupt(func(*harness.Process) { k.KillAllOfPostgres() })
	interrupt(func(ctl *harness.Process) {
		ctl.Kill() // or the next leader would repeat the demotion
		a.Sentinels[0].Kill()
		k.SignalServer("logical replication launcher", unix.SIGCONT)
		a.Sentinels[0].Start()
	})

	// After the demotion, a crash of everything changes neither the role nor the token.
	a.AwaitHealthy(waitTimeout, 1)
	token := demote(t, a, b.StandbyConfig())
	k.Kill()
	k.KillAllOfPostgres()
	k.Start()
	b.Ctl("promote", "--token", token)
	b.Keepers[0].SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	w.WantAll(t, b.Keepers[0].SQL())
	b.Keepers[0].SQL().Query("insert into written values (-1)")
	k.SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery() from written where n = -1", "true")
}

// The synchronous standby is in another zone, so the loss of the master's zone loses no commit.
func TestLossOfAZone(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
		Keeper: func(k *harness.Keeper) { k.Flags = append(k.Flags, "--zone=zone-"+k.UID) },
	})
	c.AwaitSynchronous(waitTimeout)
	master, _ := c.Roles()
	harness.Await(t, waitTimeout, "doctor says that a failover leaves the zone", func() (string, bool) {
		out, _, _ := c.RunCtl("", "doctor", "--format=json")
		return out, strings.Contains(out, "out of zone zone-"+master.UID)
	})

	w := harness.StartWriter(c.Proxies[0].SQL())
	w.Throttle(10 * time.Millisecond)
	w.AwaitRows(t, waitTimeout, 5)
	master.KillBoth()
	successor := c.AwaitNewMaster(waitTimeout, master)
	w.AwaitRows(t, waitTimeout, 5)
	w.WantAll(t, successor.SQL())
}

// A delayed standby receives WAL at once, so its promotion would replay a mistake. Its data is read instead.
func TestDelayedStandbyCluster(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	config := streaming(primary)
	config["standbySettings"].(harness.Spec)["recoveryMinApplyDelay"] = "1h"
	c := standbyCluster(t, primary, 1, config, nil)
	delayed := c.Keepers[0].SQL()

	primary.SQL().Query("delete from rows")
	position := primary.SQL().Query("select pg_current_wal_flush_lsn()")
	delayed.AwaitQuery(waitTimeout, "select pg_last_wal_receive_lsn() >= '"+position+"'", "true")
	delayed.AwaitQuery(waitTimeout, "select count(*) from pg_stat_activity where wait_event = 'RecoveryApplyDelay'", "1")
	if got := delayed.Query(allRows); got != "1" {
		t.Errorf("the delayed standby has the rows %q, want 1", got)
	}

	promoted(t, c)
	if got := delayed.Query(allRows); got != "100" {
		t.Errorf("the promoted standby has the rows %q, want 100", got)
	}
}

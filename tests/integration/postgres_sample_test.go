//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/tests/lib/harness"
)

// The statistics collector exists before PostgreSQL 15. Any user can lock pg_settings, and standbys replay the lock.
func TestStalledStatisticsLeaveInstancesHealthy(t *testing.T) {
	t.Parallel()
	parameters := harness.Parameters(map[string]string{"archive_mode": "always", "archive_command": "false"})
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"pgParameters": parameters}),
	})
	master, _ := c.Roles()
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	w.Throttle(50 * time.Millisecond)
	master.SQL().Query("select pg_switch_wal()") // the statistics of the archiver matter only with a backlog

	hasCollector := harness.MajorVersion(t) < 15
	for _, k := range c.Keepers {
		if stopped := k.SignalServer("stats collector", unix.SIGSTOP); hasCollector && len(stopped) == 0 {
			t.Fatalf("%s has no statistics collector", k.UID)
		}
		defer k.SignalServer("stats collector", unix.SIGCONT)
	}
	master.SQL().Query("create role ordinary")
	master.SQL().Hold("set role ordinary; begin; lock pg_settings")

	db := c.DB(master).UID
	harness.Consistently(t, 15*time.Second, "both instances stay healthy", func() (string, bool) {
		cd := c.Data()
		healthy := reportOf(c, c.Keepers[0]).Healthy && reportOf(c, c.Keepers[1]).Healthy
		return harness.Summary(cd), healthy && cd.Cluster.Status.Master == db
	})
	w.AwaitRows(t, waitTimeout, 5)
}

func TestSampleNeedsNothingOptional(t *testing.T) {
	t.Parallel()
	n := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{Encoding: "SQL_ASCII", Locale: "C"})
	admin := n.session("postgres")
	exec := func(statement string) {
		t.Helper()
		_, err := admin.Exec(statement)
		n.must(err)
	}
	wantSample := func(fault string) {
		t.Helper()
		if s, err := n.client.Sample(short(t)); err != nil || s.Position == 0 || s.FileParameters["port"] == "" {
			t.Errorf("%s: sample %+v, error %v", fault, s, err)
		}
	}
	wantSample("no fault")

	for _, catalog := range []string{"pg_authid", "pg_database", "pg_settings"} {
		exec("begin; lock " + catalog)
		wantSample(catalog + " is locked")
		exec("rollback")
	}

	// The executor asks for these before each step, also before a promotion.
	exec("begin; lock pg_settings")
	_, err := n.client.PendingRestart(short(t))
	n.must(err)
	exec("rollback")

	status := filepath.Join(n.options.DataDir, "pg_wal", "archive_status")
	n.must(os.Chmod(status, 0o300))
	wantSample("archive_status can't be listed")
	n.must(os.Chmod(status, 0o700))

	file, err := os.OpenFile(filepath.Join(n.options.DataDir, "postgresql.conf"), os.O_APPEND|os.O_WRONLY, 0)
	n.must(err)
	_, err = file.WriteString("application.owner = 'M\xfcller'\n")
	n.must(err)
	n.must(file.Close())
	wantSample("a parameter is not in UTF-8")
}

func TestSampleShowsWhetherWritesAbort(t *testing.T) {
	t.Parallel()
	n := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	const commit, abort = "begin; select txid_current(); commit;", "begin; select txid_current(); rollback;"
	for _, step := range []struct {
		statements string
		want       bool
	}{
		{abort, false}, // the first sample has nothing to compare with
		{abort + commit + abort, false},
		{abort, true},
		{commit, false},
		{"select 1", false},
	} {
		n.must(n.try(short(t), step.statements))
		if got := n.sample().WritesAbort; got != step.want {
			t.Errorf("after %q: WritesAbort = %t, want %t", step.statements, got, step.want)
		}
	}
}

// A later transaction that ends first, such as a test commit, moves the end of the snapshot past a long one.
func TestSampleShowsTheEndOfALongTransaction(t *testing.T) {
	t.Parallel()
	n := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	db := n.open()
	defer db.Close()
	n.must(n.client.PrepareTestCommit(short(t), true))

	for _, commits := range []bool{true, false} {
		tx, err := db.BeginTx(t.Context(), nil)
		n.must(err)
		_, err = tx.Exec("select txid_current()")
		n.must(err)
		before := n.sample()
		for range 2 {
			_, err := n.client.TestCommit(short(t))
			n.must(err)
			if s := n.sample(); s.CommitMark != before.CommitMark || s.WritesAbort {
				t.Fatalf("a test commit has counted: CommitMark %d after %d, WritesAbort %t",
					s.CommitMark, before.CommitMark, s.WritesAbort)
			}
		}

		if commits {
			n.must(tx.Commit())
		} else {
			n.must(tx.Rollback())
		}
		s := n.sample()
		seenByTest, err := n.client.TestCommit(short(t))
		n.must(err)
		if seen := s.CommitMark != before.CommitMark; seen != commits || seenByTest != commits || s.WritesAbort == commits {
			t.Errorf("committed: %t; got a commit in the sample: %t, in the test: %t, and WritesAbort %t",
				commits, seen, seenByTest, s.WritesAbort)
		}
	}
}

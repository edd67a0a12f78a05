//go:build integration

package integration

import (
	"context"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/tests/lib/harness"
)

// A commit that waits for a failed standby is released as soon as a standby that has it becomes
// synchronous, not at that standby's next status update, up to 10 s later.
func TestNewSyncStandbyReleasesWaitingCommit(t *testing.T) {
	t.Parallel()
	ctx := short(t)
	roles := postgresql.Roles{Superuser: "su", Replication: "repl"}
	a := newNode(t, "a", roles, "trust")
	a.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	a.must(a.client.CreateSlot(ctx, conf.SlotName("b")))
	a.query("create table t (i int)")
	b := newNode(t, "b", roles, "trust")
	b.must(b.dataDir.BaseBackup(ctx, a.source(false, conf.SlotName("b")), postgresql.BackupMetadata{}, func(string) {}))
	b.start(a.behind("b"))
	for range 3 {
		a.sync = conf.SyncNames([]string{"gone"}, nil)
		a.must(a.postmaster.Reload(ctx, a.config(nil)))
		released := make(chan time.Time)
		go func() {
			a.query("insert into t values (1)")
			released <- time.Now()
		}()
		a.await("a commit that waits", func() bool {
			return a.query("select count(*) from pg_stat_activity where wait_event = 'SyncRep'") == "1"
		})
		b.caughtUp(a)
		a.await("told by b", func() bool {
			rows := a.sample().Standbys
			return len(rows) == 1 && rows[0].Flush == a.sample().Position
		})
		a.sync = conf.SyncNames([]string{"b"}, nil)
		a.must(a.postmaster.Reload(ctx, a.config(nil)))
		began := time.Now()
		a.must(a.client.RequestStandbyFeedback(ctx))
		if took := (<-released).Sub(began); took > 5*time.Second { // wal_receiver_status_interval is 10 s
			t.Errorf("released %v after the list was in force", took)
		}
	}
}

// pairWithRetryInterval returns a primary, and a node for its standby b with the given
// wal_retrieve_retry_interval.
func pairWithRetryInterval(t *testing.T, interval string) (a, b *node) {
	roles := postgresql.Roles{Superuser: "su", Replication: "repl"}
	a = newNode(t, "a", roles, "trust")
	a.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	a.must(a.client.CreateSlot(short(t), conf.SlotName("b")))
	b = newNode(t, "b", roles, "trust")
	b.user = map[string]string{"wal_retrieve_retry_interval": interval}
	return a, b
}

// A standby reconnects when its keeper wakes it, without waiting for wal_retrieve_retry_interval.
func TestStandbyReconnectsWhenWoken(t *testing.T) {
	t.Parallel()
	ctx := short(t)
	a, b := pairWithRetryInterval(t, "10min")
	b.must(b.dataDir.BaseBackup(ctx, a.source(false, conf.SlotName("b")), postgresql.BackupMetadata{}, func(string) {}))
	b.start(a.behind("b"))
	b.await("streaming", func() bool { return b.sample().ReceiverUp })
	a.must(a.postmaster.WakeRecovery(ctx)) // it has none
	a.must(a.postmaster.Stop(ctx, postgresql.Fast))
	b.await("lost", func() bool { return !b.sample().ReceiverUp })
	b.await("waiting for the next look", func() bool {
		return b.query("select count(*) from pg_stat_activity where wait_event = 'RecoveryRetrieveRetryInterval'") == "1"
	})
	a.start(nil)
	b.must(b.postmaster.WakeRecovery(ctx))
	b.await("streaming again", func() bool { return b.sample().ReceiverUp })
}

// A standby that has just lost its primary is promoted immediately, even with PostgreSQL's default
// retry interval of 5 s. Recovery that gets the signal just before it begins to wait would otherwise
// wait the whole interval. The test is not parallel, because load could delay a promotion as long.
func TestPromotionDoesNotWaitForLostPrimary(t *testing.T) {
	ctx := short(t)
	a, b := pairWithRetryInterval(t, "5s")
	for range 8 {
		b.must(b.dataDir.BaseBackup(ctx, a.source(false, conf.SlotName("b")), postgresql.BackupMetadata{}, func(string) {}))
		b.start(a.behind("b"))
		b.await("streaming", func() bool { return b.sample().ReceiverUp })
		exited := a.postmaster.Exited() // of one that has ended there is none to wait for
		a.must(unix.Kill(a.look().PID, unix.SIGKILL))
		<-exited
		began := time.Now()
		b.must(b.postmaster.Promote(ctx))
		if took := time.Since(began); took > 4500*time.Millisecond {
			t.Errorf("the promotion took %v", took)
		}
		b.must(b.postmaster.Stop(ctx, postgresql.Fast))
		_, err := b.dataDir.SetAside(ctx, "")
		b.must(err)
		a.start(nil)
	}
}

// During a slow promotion only the startup process is signalled.
func TestPromotionReloadsNothing(t *testing.T) {
	t.Parallel()
	ctx := short(t)
	a, b := pairWithRetryInterval(t, "5s")
	b.must(b.dataDir.BaseBackup(ctx, a.source(false, conf.SlotName("b")), postgresql.BackupMetadata{}, func(string) {}))
	b.start(a.behind("b"))
	recovery, err := strconv.Atoi(b.query("select pid from pg_stat_activity where backend_type = 'startup'"))
	b.must(err)
	loaded := b.query("select pg_conf_load_time()")
	b.must(unix.Kill(recovery, unix.SIGSTOP))
	time.AfterFunc(time.Second, func() { unix.Kill(recovery, unix.SIGCONT) })
	b.must(b.postmaster.Promote(ctx))
	if now := b.query("select pg_conf_load_time()"); now != loaded {
		t.Errorf("the configuration was read at %s, and again at %s", loaded, now)
	}
}

// The startup process still shows that it waits for WAL, although that has arrived.
func TestFrozenStandbyReportsTheWALThatItHasReceived(t *testing.T) {
	t.Parallel()
	ctx := short(t)
	a, b := pairWithRetryInterval(t, "5s")
	b.must(b.dataDir.BaseBackup(ctx, a.source(false, conf.SlotName("b")), postgresql.BackupMetadata{}, func(string) {}))
	b.start(a.behind("b"))
	b.await("waiting for WAL", func() bool { s := b.sample(); return s.ReceiverUp && s.AwaitsWAL })
	startup, err := b.client.StartupPID(ctx)
	b.must(err)
	b.must(unix.Kill(startup, unix.SIGSTOP))
	defer func() { b.must(unix.Kill(startup, unix.SIGCONT)) }()

	a.query("create table t as select generate_series(1, 50000)")
	written := a.sample().Position
	b.await("received", func() bool { return b.sample().Position >= written })
	a.must(a.postmaster.Stop(ctx, postgresql.Immediate))
	b.await("lost", func() bool { return !b.sample().ReceiverUp })
	if got := b.sample().Position; got < written {
		t.Errorf("position = %s, want at least %s", got, written)
	}
}

// The session with which a standby's keeper probes the master leaves the reserved slots to others.
func TestPeerSessionTakesNoReservedSlot(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	a.user = map[string]string{"max_connections": "12", "superuser_reserved_connections": "3"}
	a.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})

	opened := 0
	for ; opened < 12; opened++ {
		session, err := a.client.OpenPeerSession(short(t), a.source(true, ""), a.options.Port)
		if err != nil {
			t.Log(err)
			break
		}
		defer session.Close()
	}
	if opened == 0 {
		t.Fatal("no session was opened")
	}
	a.await("the reserved slots are free, except for this query", func() bool {
		return a.query("select count(*) - 1 <= 12 - 3 from pg_stat_activity where backend_type = 'client backend'") == "true"
	})
}

// A step may be canceled at any time, and the keeper takes an error to mean that the server has its old configuration.
func TestReloadThatIsCanceledAfterTheSignalSucceeds(t *testing.T) {
	t.Parallel()
	n := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	n.user = map[string]string{"no_such_parameter": "on"} // the file never counts as loaded, so Reload waits

	ctx, cancel := context.WithCancel(short(t))
	defer cancel()
	reloaded := make(chan error, 1)
	go func() { reloaded <- n.postmaster.Reload(ctx, n.config(nil)) }()
	harness.Await(t, waitTimeout, "the file is written", func() (string, bool) {
		count := n.query("select count(*) from pg_file_settings where name = 'no_such_parameter'")
		return count, count == "1"
	})
	cancel()

	if err := <-reloaded; err != nil {
		t.Errorf("Reload returns %v, want no error", err)
	}
}

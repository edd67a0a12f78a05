//go:build integration

package integration

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// bulk writes WAL as fast as it can, in records that fill pages, until the
// returned function is called or the server dies.
func (n *node) bulk() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	for range 3 {
		all.Go(func() {
			for ctx.Err() == nil {
				if n.try(ctx, "insert into bulk select repeat('x', 1 + i % 1900) from generate_series(1, 2000) i") != nil {
					return
				}
			}
		})
	}
	return func() { cancel(); all.Wait() }
}

// What is reported as replayed is still there after a crash in the middle of a
// load, on a primary and on a standby, though the position up to which WAL was
// written or received may be past the last complete record.
func TestReplayedPositionsSurviveACrash(t *testing.T) {
	t.Parallel()
	ctx := short(t)
	a := newNode(t, "a", postgresql.Roles{Superuser: "postgres", Replication: "repl"}, "trust")
	a.initialise(cluster.NewConfig{Locale: "C"})
	a.query("create table bulk (t text)")
	b := newNode(t, "b", a.roles, "trust")
	a.must(a.client.CreateSlot(ctx, conf.SlotName("b")))
	b.must(b.dataDir.BaseBackup(ctx, a.source(false, conf.SlotName("b")), postgresql.BackupMetadata{}, func(string) {}))
	b.start(a.behind("b"))
	b.await("streaming", func() bool { return b.sample().ReceiverUp })

	start := a.sample().Position
	stop := a.bulk()
	var written, received, replayed postgresql.Sample
	a.await("under load", func() bool {
		written, received = a.sample(), b.sample()
		confirmed := written.SlotPositions[conf.SlotName("b")] > start
		return confirmed && written.Replayed > start+1<<20 && received.Replayed > start+1<<20
	})
	a.must(unix.Kill(a.look().PID, unix.SIGKILL))
	stop()

	// The standby settles at the end of a record.
	b.await("settled", func() bool {
		replayed = b.sample()
		return !replayed.ReceiverUp && replayed.AtEnd && replayed.Position == replayed.Replayed
	})
	t.Logf("the primary had flushed %s and reported %s; the standby had received %s, at last %s, and has replayed %s",
		written.Position, written.Replayed, received.Position, b.query("select pg_last_wal_receive_lsn()"), replayed.Replayed)
	// The highest position that the standby can have reported to the primary, possibly inside a record.
	flushed, err := wal.ParseLSN(b.query("select pg_last_wal_receive_lsn()"))
	b.must(err)
	if replayed.Replayed < received.Replayed {
		t.Errorf("the standby reported %s and then %s", received.Replayed, replayed.Replayed)
	}
	b.must(unix.Kill(b.look().PID, unix.SIGKILL))
	b.await("dead", func() bool { return !b.look().Running })
	b.reaches("standby up to what it has flushed", flushed, true)

	for name, n := range map[string]struct {
		*node
		position wal.LSN
	}{"primary": {a, written.Replayed}, "standby": {b, replayed.Replayed}} {
		last := n.lastSegment(n.position)
		whole, err := os.ReadFile(last)
		n.must(err)
		n.reaches(name, n.position, true)
		n.reaches(name+" beyond its end", n.position+1<<30, false)
		// Its disk is restored from a moment before the last records.
		at := int(n.position%(16<<20)) - 100
		n.must(os.WriteFile(last, append(whole[:at:at], make([]byte, len(whole)-at)...), 0o600))
		n.reaches(name+" without its last records", n.position, false)
		n.must(os.WriteFile(last, nil, 0o600))
		n.reaches(name+" whose last file was emptied", n.position, false)
		n.must(os.WriteFile(last, whole, 0o600))
		n.start(&conf.Recovery{Standby: true, TargetTimeline: "latest"})
		n.await("recovered", func() bool { s := n.sample(); return !s.Recovering && s.AtEnd })
		if end := n.sample().Replayed; end < n.position {
			t.Errorf("after a crash the %s ends at %s, but had reported %s", name, end, n.position)
		}
	}
}

// The primary dies in the middle of a record that spans segments. Its standby b is promoted at the
// start of that record, and c, which had flushed as much of it, removes those segments. So b must not
// attest a position for c beyond its own: c would appear to have lost WAL after its next start.
// The test is not parallel, because it keeps the CPUs busy.
func TestPrimaryAttestsOnlyItsOwnWAL(t *testing.T) {
	ctx := short(t)
	a := newNode(t, "a", postgresql.Roles{Superuser: "postgres", Replication: "repl"}, "trust")
	a.initialise(cluster.NewConfig{Locale: "C"})
	b, c := newNode(t, "b", a.roles, "trust"), newNode(t, "c", a.roles, "trust")
	for _, n := range []struct {
		*node
		name   string
		follow *node
	}{{b, "b", a}, {c, "c", b}} {
		n.must(n.dataDir.BaseBackup(ctx, a.source(false, ""), postgresql.BackupMetadata{}, func(string) {}))
		n.must(n.follow.client.CreateSlot(ctx, conf.SlotName(n.name)))
		n.start(n.follow.behind(n.name))
		n.await("streaming", func() bool { return n.sample().ReceiverUp })
	}

	start := a.sample().Position
	db := a.open()
	defer db.Close()
	session, err := db.Conn(ctx)
	a.must(err)
	var writer int
	a.must(session.QueryRowContext(ctx, "select pg_backend_pid()").Scan(&writer))
	go session.ExecContext(ctx, "select pg_logical_emit_message(false, '', repeat('x', 200000000))")
	receivedByC := func() wal.LSN {
		lsn, err := wal.ParseLSN(c.query("select pg_last_wal_receive_lsn()"))
		c.must(err)
		return lsn
	}
	c.await("receiving the record", func() bool { return receivedByC() > start+20<<20 })
	a.must(unix.Kill(writer, unix.SIGSTOP))
	a.must(unix.Kill(a.look().PID, unix.SIGKILL))
	a.must(unix.Kill(writer, unix.SIGKILL))
	// b may never report AtEnd: PostgreSQL can reread an incomplete record of this size without
	// waiting in between.
	b.await("disconnected", func() bool { return !b.sample().ReceiverUp })
	received := receivedByC()

	// c is slow to notice the promotion.
	receiver, err := strconv.Atoi(c.query("select pid from pg_stat_wal_receiver"))
	c.must(err)
	c.must(unix.Kill(receiver, unix.SIGSTOP))
	b.must(b.postmaster.Promote(ctx))
	attested := b.sample().SlotPositions[conf.SlotName("c")]
	c.must(unix.Kill(receiver, unix.SIGCONT))

	// Depending on its version and on where its WAL ends, c waits for the rest of the record. This is what its keeper
	// would do then (protocol.md K25).
	c.must(c.postmaster.Stop(ctx, postgresql.Fast))
	_, err = c.dataDir.RemoveIncompleteRecord(ctx, b.sample().History)
	c.must(err)
	c.start(b.behind("c"))
	c.await("on the new timeline", func() bool { return c.sample().TimelineID == 2 })
	c.caughtUp(b)
	if end := b.sample().Position; received < end+16<<20 {
		t.Fatalf("c had received WAL up to %s only, and b went on up to %s", received, end)
	}
	c.must(unix.Kill(c.look().PID, unix.SIGKILL))
	c.await("dead", func() bool { return !c.look().Running })
	c.reaches("a standby that has lost nothing", attested, true)
}

func (n *node) lastSegment(position wal.LSN) string {
	return filepath.Join(n.options.DataDir, "pg_wal", wal.SegmentName(1, position-1, 16<<20))
}

func (n *node) reaches(what string, position wal.LSN, want bool) {
	n.t.Helper()
	got, err := n.dataDir.HasWALUpTo(short(n.t), position)
	if err != nil || got != want {
		n.t.Errorf("%s: Reaches(%s) = %t, %v, want %t", what, position, got, err, want)
	}
}

// A primary whose disk has lost writes can learn its former position only from its standby. So it
// reports its standbys even if they are beyond its own end of WAL.
func TestPrimaryThatLostWALReportsItsStandby(t *testing.T) {
	t.Parallel()
	ctx := short(t)
	a := newNode(t, "a", postgresql.Roles{Superuser: "postgres", Replication: "repl"}, "trust")
	a.initialise(cluster.NewConfig{Locale: "C"})
	b := newNode(t, "b", a.roles, "trust")
	slot := conf.SlotName("b")
	a.must(a.client.CreateSlot(ctx, slot))
	b.must(b.dataDir.BaseBackup(ctx, a.source(false, slot), postgresql.BackupMetadata{}, func(string) {}))
	b.start(a.behind("b"))
	b.await("streaming", func() bool { return b.sample().ReceiverUp })
	a.query("create table bulk as select 1 n")
	a.query("checkpoint")
	kept := a.sample().Position
	a.query("insert into bulk select generate_series(1, 20000)")
	b.caughtUp(a)
	reached := b.sample().Position
	a.must(unix.Kill(a.look().PID, unix.SIGKILL))
	a.await("dead", func() bool { return !a.look().Running })
	last := a.lastSegment(reached)
	whole, err := os.ReadFile(last)
	a.must(err)
	at := int(kept % (16 << 20))
	a.must(os.WriteFile(last, append(whole[:at:at], make([]byte, len(whole)-at)...), 0o600))
	a.start(nil)
	b.await("streaming again", func() bool { return b.sample().ReceiverUp && len(a.sample().Standbys) == 1 })
	s := a.sample()
	if s.Position >= reached {
		t.Fatalf("the primary has come to %s again, the standby had %s", s.Position, reached)
	}
	if at, streams := s.SlotPositions[slot]; !streams || at > s.Position {
		t.Errorf("the primary, at %s, tells of its standbys %v", s.Position, s.SlotPositions)
	}
}

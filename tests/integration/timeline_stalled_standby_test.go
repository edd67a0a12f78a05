//go:build integration

package integration

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"

	"stolon/internal/postgresql/pgwire"
	"stolon/tests/lib/harness"
)

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// declineEncryption forwards the client's startup packet, and refuses the requests for encryption that precede it. A
// relay can then read the protocol.
func declineEncryption(client, server net.Conn) error {
	for {
		packet, err := pgwire.ReadPacket(client)
		if err != nil {
			return err
		}
		if pgwire.ClassifyPacket(packet) != pgwire.EncryptionRequest {
			_, err = server.Write(packet)
			return err
		}
		if _, err := client.Write([]byte("N")); err != nil {
			return err
		}
	}
}

// stallReplication restarts a keeper behind a relay that sends each WAL receiver only limit bytes of a timeline.
func stallReplication(t *testing.T, k *harness.Keeper, timeline, limit int) {
	t.Helper()
	r := startRelay(t, k.Port, func(_ relay, client, server net.Conn) {
		if declineEncryption(client, server) != nil {
			return
		}
		var requested atomic.Bool
		go func() {
			defer server.Close()
			_, _ = io.Copy(writerFunc(func(p []byte) (int, error) {
				requested.CompareAndSwap(false, bytes.Contains(p, []byte("TIMELINE "+strconv.Itoa(timeline))))
				return server.Write(p)
			}), client)
		}()
		remaining := limit
		_, _ = io.Copy(writerFunc(func(p []byte) (int, error) {
			if requested.Load() {
				remaining -= len(p)
			}
			if remaining < 0 {
				return len(p), nil
			}
			return client.Write(p)
		}), server)
	})

	k.Flags = []string{"--pg-advertise-port=" + r.port}
	k.Restart()
}

// stallBeforeFork promotes first. Then second, which has all of timeline 1, receives the first segment of timeline 2
// only up to a position before the fork. The other standbys have all of timeline 1 too, and their keepers are frozen.
func (c scenario) stallBeforeFork() (first, second *harness.Keeper, others []*harness.Keeper) {
	c.t.Helper()
	master, standbys := c.Roles()
	first, second = standbys[0], standbys[1]
	stallReplication(c.t, first, 2, 1<<20)
	c.sql("select pg_switch_wal()")
	writeMessage(master, 4<<20)
	c.insert(1)
	c.sql("checkpoint")
	c.AwaitHealthy(waitTimeout, len(c.Keepers))
	master.AwaitProbed(waitTimeout, len(standbys))
	c.AwaitCaughtUp(waitTimeout, master, standbys...)

	for _, k := range standbys[1:] {
		k.Process.Freeze() // so that it isn't elected
	}
	master.KillBoth()
	c.AwaitMaster(2*waitTimeout, first)
	segment := first.SQL().Query("select pg_walfile_name(pg_current_wal_lsn())")

	second.Process.Resume()
	second.SQL().AwaitQuery(waitTimeout, `select received_tli = 2 and written_lsn > flushed_lsn
		and written_lsn < pg_last_wal_replay_lsn() from pg_stat_wal_receiver`, "true")
	_, err := os.Stat(filepath.Join(second.PGDir(), "pg_wal", segment))
	must(c.t, err)
	return first, second, standbys[2:]
}

var lagAllowed = harness.Spec{"maxStandbyLag": 100 << 20}

// The standby's data is on timeline 1, and so can follow another timeline 2 (protocol.md K7).
func TestStandbyThatStalledBeforeTheForkFollowsTheNextMaster(t *testing.T) {
	forEachVariant(t, []variant{asyncOnly}, 4, lagAllowed, func(c scenario, _ variant) {
		first, second, others := c.stallBeforeFork()
		third, db := others[0], c.DB(second).UID
		second.Process.Freeze() // so that it isn't elected
		first.KillBoth()
		third.Process.Resume()
		c.AwaitMaster(2*waitTimeout, third)
		c.insert(2)

		second.Process.Resume()
		c.awaitRows(second, "1 2")
		if c.DB(second).UID != db {
			c.t.Error("the standby was resynced, although its data has not diverged")
		}
	})
}

// PostgreSQL would read the last checkpoint from the incomplete segment of timeline 2, and never become consistent.
// The restart replays the WAL since the last restartpoint, so this second failover takes longer than the first.
func TestStandbyThatStalledBeforeTheForkIsElectedAfterARestart(t *testing.T) {
	forEachVariant(t, []variant{asyncOnly}, 3, lagAllowed, func(c scenario, _ variant) {
		first, second, _ := c.stallBeforeFork()
		second.Stop()
		first.KillBoth()
		second.Start()
		c.AwaitMaster(waitTimeout, second)
		c.insert(2)
		c.awaitRows(second, "1 2")
	})
}

// The WAL receiver flushes nothing before the fork, so a power failure may lose any page of that segment.
func TestStandbyThatStalledBeforeTheForkFollowsAfterAPowerFailure(t *testing.T) {
	forEachVariant(t, []variant{asyncOnly}, 3, lagAllowed, func(c scenario, _ variant) {
		first, second, _ := c.stallBeforeFork()
		segment := first.SQL().Query("select pg_walfile_name(pg_current_wal_lsn())")
		db := c.DB(second).UID
		second.Kill()
		second.KillAllOfPostgres()
		file, err := os.OpenFile(filepath.Join(second.PGDir(), "pg_wal", segment), os.O_WRONLY, 0)
		must(c.t, err)
		_, err = file.WriteAt(make([]byte, walPageSize), walPageSize)
		must(c.t, errors.Join(err, file.Close()))

		first.Flags = nil // without the relay
		first.Restart()
		c.insert(2)
		second.Start()
		c.awaitRows(second, "1 2")
		if c.DB(second).UID != db {
			c.t.Error("the standby was resynced, although its data has not diverged")
		}
	})
}

// A resync begins with a search for the end of the WAL, which the segment of timeline 2 must not prolong.
func TestStandbyThatStalledBeforeTheForkIsResynced(t *testing.T) {
	forEachVariant(t, []variant{asyncOnly}, 3, lagAllowed, func(c scenario, _ variant) {
		_, second, _ := c.stallBeforeFork()
		mark := second.Mark()
		c.StartCtl("reinit", second.UID, "--yes", "--last-standby")
		second.AwaitLog(waitTimeout, mark, "recovering the local data to find the end of its WAL")
		second.AwaitLog(waitTimeout, mark, "the local data was recovered")
	})
}

//go:build integration

package integration

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/harness"
)

const (
	walPageSize    = 8192
	walSegmentSize = 16 << 20
)

// protocol.md K22. A promotion fills the rest of the new timeline's first segment with copies of the page that has the
// switch point (XLogFileCopy). pg_rewind copies that file, and a WAL receiver overwrites only the start of a page. So a
// record with a valid checksum may follow the last one that a rewound standby has received.
func TestRewoundStandbyIsPromotedDespiteAStaleRecord(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{"usePgrewind": true})})
	rewound, master := pair(c)
	rewound.SQL().Query("create table padding (t text)")
	rows := 0
	write := func(k *harness.Keeper) (end wal.LSN) {
		rows++
		k.SQL().Query(fmt.Sprintf("insert into padding values (repeat('x', %d))", rows%50))
		end, err := wal.ParseLSN(k.SQL().Query("select pg_current_wal_flush_lsn()"))
		must(t, err)
		return end
	}

	// The page of the switch point gets many records.
	for end := write(rewound); end%walPageSize < 6000 || end%walPageSize > 7000; {
		end = write(rewound)
	}
	c.AwaitCaughtUp(waitTimeout, rewound, master)
	rewound.SignalServer("walsender", unix.SIGSTOP)
	rewound.SQL().Query("set synchronous_commit = local; create table diverged ()")
	rewound.Kill()
	rewound.KillAllOfPostgres()
	c.AwaitMaster(waitTimeout, master)

	mark := rewound.Mark()
	rewound.Start()
	c.AwaitHealthy(waitTimeout, 2)
	if !rewound.Logged(mark, "pg_rewind succeeded") || rewound.Logged(mark, "pg_basebackup") {
		t.Fatal("the former master has not rejoined by pg_rewind alone")
	}

	// A record of the background writer would move the end of the WAL.
	for _, pid := range master.SignalServer("background writer", unix.SIGSTOP) {
		t.Cleanup(func() { _ = unix.Kill(pid, unix.SIGCONT) }) // it then notices that its postmaster is dead
	}
	var end wal.LSN
	harness.AwaitEvery(t, time.Millisecond, waitTimeout, "a stale record follows the WAL", func() (string, bool) {
		end = write(master)
		rewound.SQL().AwaitQuery(waitTimeout, fmt.Sprintf("select pg_last_wal_replay_lsn() >= '%s'", end), "true")
		link := linkAt(t, rewound, 2, end)
		isPageHeader := end%walPageSize == 0
		linksToThisSegment := link/walSegmentSize == end/walSegmentSize
		return fmt.Sprintf("the bytes at %s link to %s", end, link), linksToThisSegment && !isPageHeader
	})
	t.Logf("the WAL ends at %s, where a stale record links to %s", end, linkAt(t, rewound, 2, end))
	c.AwaitCaughtUp(waitTimeout, master, rewound)

	master.KillBoth()
	c.AwaitMaster(waitTimeout, rewound)
	if got, want := rewound.SQL().Query("select count(*) from padding"), fmt.Sprint(rows); got != want {
		t.Errorf("rows = %s, want %s", got, want)
	}
	const switchPoint = `substring(pg_read_file('pg_wal/00000003.history') from '\n2\t([^\t]+)')`
	if got := queryLSN(t, rewound, switchPoint); got != end {
		t.Errorf("promoted at %s, want %s, where the stale record was", got, end)
	}
}

// linkAt returns the bytes of a keeper's WAL that are xl_prev if a record begins at the position.
func linkAt(t *testing.T, k *harness.Keeper, timeline uint64, position wal.LSN) wal.LSN {
	t.Helper()
	segment, err := os.Open(filepath.Join(k.PGDir(), "pg_wal", wal.SegmentName(timeline, position, walSegmentSize)))
	must(t, err)
	defer segment.Close()

	header := make([]byte, 16)
	_, err = segment.ReadAt(header, int64(position%walSegmentSize))
	must(t, err)
	return wal.LSN(binary.NativeEndian.Uint64(header[8:]))
}

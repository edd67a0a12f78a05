//go:build integration

package integration

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

// The replay of DROP DATABASE waits for backends, under no wait event of a recovery conflict. Both the promotion of one
// standby and the commits that need the other one wait for that replay (protocol.md K21).
func TestClientsThatStopReplayAreEnded(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		database string
		stopped  bool
	}{
		"a client that doesn't read": {database: "postgres"},
		"a stopped backend":          {database: "dropped", stopped: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if tt.database != "dropped" && harness.MajorVersion(t) < 15 {
				t.Skip("replay waits for the backends of other databases only since PostgreSQL 15")
			}
			c := startSyncCluster(t, nil)
			c.master.SQL().Query("create database dropped")
			c.AwaitCaughtUp(waitTimeout, c.master, c.sync, c.spare)

			postmasters := map[*harness.Keeper]int{c.sync: c.sync.Postmaster(), c.spare: c.spare.Postmaster()}
			for k := range postmasters {
				if pid := startUnreadQuery(t, k.SQL().With("dbname="+tt.database)); tt.stopped {
					if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
						t.Fatal(err)
					}
				}
			}
			c.master.SQL().Query("drop database dropped")

			// As long as nothing waits for the replay, the clients stay.
			harness.AwaitEvery(t, time.Second, waitTimeout, "replay has stalled", func() (string, bool) {
				return "no such problem", event.Contains(c.Problems("status"), event.ReplayStalled)
			})
			for k := range postmasters {
				k.SQL().AwaitQuery(waitTimeout, countUnreadQueries, "1")
			}

			c.killAndAwaitCommits(t, c.master)
			c.writer.WantAll(t, c.Proxies[0].SQL())
			for k, before := range postmasters {
				if !tt.stopped && k.Postmaster() != before {
					t.Errorf("%s was restarted, although a termination ends that backend", k.UID)
				}
			}
		})
	}
}

const countUnreadQueries = "select count(*) from pg_stat_activity where wait_event = 'ClientWrite'"

// startUnreadQuery returns the process ID of a backend that is blocked in sending a result.
func startUnreadQuery(t *testing.T, server harness.Server) (pid int) {
	t.Helper()
	conn, err := pgconn.Connect(t.Context(), server.ConnInfo())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Conn().Close() })
	conn.Exec(t.Context(), "select repeat('x', 32 << 20)") // one row, because a backend handles signals between rows
	server.AwaitQuery(waitTimeout, countUnreadQueries, "1")
	return int(conn.PID())
}

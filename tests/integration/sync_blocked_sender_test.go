//go:build integration

package integration

import (
	"testing"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
)

// In PostgreSQL 13, a WAL sender with a full send buffer blocks in a reload, and so keeps its priority. It would
// prevail over the standby that replaces its own, and commits would wait until its connection breaks (protocol.md K21).
func TestBlockedSenderOfReplacedStandbyDelaysNoCommit(t *testing.T) {
	forEachVariant(t, []variant{syncOnly}, 3, nil, func(c scenario, _ variant) {
		master, standbys := c.Roles()
		if harness.MajorVersion(c.t) >= 14 {
			c.t.Skip("since PostgreSQL 14 a reload sends nothing to a standby")
		}
		silent, spare := standbys[0], standbys[1]
		if c.DB(spare).UID == c.DB(master).Spec.SynchronousStandbys[0] {
			silent, spare = spare, silent
		}

		// Of two senders with the same priority, PostgreSQL prefers the one that is first in its array.
		spare.Stop()
		sender := master.SQL().Query("select pid from pg_stat_replication where sync_state = 'sync'")
		master.SQL().Query("select pg_terminate_backend(" + sender + ")")
		master.SQL().AwaitQuery(waitTimeout,
			"select count(*) from pg_stat_replication where sync_state = 'sync' and pid <> "+sender, "1")
		spare.Start()
		c.AwaitHealthy(2*waitTimeout, 3)
		c.AwaitCaughtUp(waitTimeout, master, standbys...)

		silent.SignalServer("walreceiver", unix.SIGSTOP)
		defer silent.SignalServer("walreceiver", unix.SIGCONT)
		const fillsBuffers = "select length(pg_logical_emit_message(true, '', repeat('x', 30 << 20))::text) > 0"
		if _, err := master.SQL().Try(waitTimeout, fillsBuffers); err != nil {
			c.t.Fatalf("the commit still waits: %v", err)
		}
		master.WantLog("terminating the stalled WAL sender")
	})
}

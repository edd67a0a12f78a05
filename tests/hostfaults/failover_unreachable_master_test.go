//go:build integration

package hostfaults

import (
	"sync"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/judge"
	"stolon/internal/store"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
)

// writeUncommitted makes a statement on the master write 250 kB of WAL a second, until stop heals the network.
func (s *site) writeUncommitted() (stop func()) {
	const (
		statement = `do $$ begin loop
			perform pg_sleep(0.1), pg_logical_emit_message(true, 'test', repeat('x', 25000));
		end loop; end $$`
		running = " from pg_stat_activity where query like 'do %'"
	)
	var client sync.WaitGroup
	session := s.master.SQL()
	client.Go(func() { _, _ = session.Try(3*waitTimeout, statement) })
	session.AwaitQuery(waitTimeout, "select count(*)"+running, "1")
	return func() {
		s.net.Heal()
		_, _ = session.Try(5*time.Second, "select pg_terminate_backend(pid)"+running) // unless it was shut down
		client.Wait()
	}
}

func (s *site) awaitExcessiveLag() {
	s.awaitState("the standby lags by more than maxStandbyLag", func(st *store.State) bool {
		master, standby := st.Keepers[s.master.UID].PostgresState, st.Keepers[s.standby.UID].PostgresState
		return st.Keepers[s.standby.UID].Unreachable != "" && master.XLogPos > standby.XLogPos+cluster.DefaultMaxStandbyLag
	})
}

// WAL that the master writes after it has last answered a proxy doesn't count as lag (protocol.md S26).
func TestUnreachableMasterIsReplacedAlthoughItWrites(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, asynchronous())
	defer s.writeUncommitted()()

	at := dropMasterPort(s)
	s.awaitExcessiveLag()
	s.AwaitNewMaster(waitTimeout, s.master)
	s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	t.Logf("%s without a commit", s.writer.Gap(at).Round(time.Millisecond))
}

// What an old session commits after the probes have begun to fail counts as lag (protocol.md S26).
func TestUnreachableMasterStaysIfOldSessionsHaveCommitted(t *testing.T) {
	t.Parallel()
	s := startSite(t, 2, asynchronous())
	defer s.writeUncommitted()()

	loseStandby(s)
	s.net.Host(s.master.UID).Reject(s.master.Port, network.Reset)
	s.awaitExcessiveLag()
	s.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	s.writer.Stop()

	s.awaitState("the proxy and the keeper state a position", func(st *store.State) bool {
		return st.Proxies[s.Proxies[0].UID()].ServiceEnd.DB != "" && st.Keepers[s.master.UID].ServiceEnd.DB != ""
	})
	s.Sentinels[0].AwaitLog(waitTimeout, 0, string(judge.UnreachableByAll))
	harness.WantSameMaster(t, s.Cluster, 3*time.Second)
	s.net.Heal()
	s.writer.WantAll(t, s.master.SQL())
}

package invariants

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/pgtest"
	"stolon/tests/sim/world"
)

// Checker is the [world.Observer] that checks the invariants.
type Checker struct {
	*Verdict

	w       *world.World
	commits commitLog
	// archived is the record that the promotion of a standby cluster must reach; nil before and after that.
	archived atomic.Pointer[pgtest.Commit]
	// mixedByLegacy has the UIDs of the DBs for which MixedByLegacy is true.
	mixedByLegacy sync.Map

	// mu guards the fields below. It is held across calls to the instances, so the methods of
	// pgtest.Watcher, which an instance calls with its own lock held, must not take it.
	mu               sync.Mutex
	durability       durability
	maintenance      maintenance
	promotion        clusterPromotion
	service          service
	proxyGenerations map[string]int64     // the last one published, by UID
	mayResetProxy    map[string]bool      // the proxies whose generation may begin again, with a new cluster
	registered       map[string]time.Time // since when the cluster data has each keeper's Process.ID
	fencedKeeper     string               // the master's keeper at the last fence
	stats            Stats
	// The loss of a connection that last worked before this time is not counted.
	expectedLossesUntil time.Time
}

// Stats counts what has happened in a run.
type Stats struct {
	Acks           int
	Elections      int
	Switchovers    int // the elections that were switchovers
	DataWrites     int // updates of the cluster data
	Fences         int // removals of the route
	Disconnections int // of clients, except those that ExpectDisconnections covers
	Depositions    int // of the leading sentinel
}

// Add adds the counters of another run.
func (s *Stats) Add(other Stats) {
	s.Acks += other.Acks
	s.Elections += other.Elections
	s.Switchovers += other.Switchovers
	s.DataWrites += other.DataWrites
	s.Fences += other.Fences
	s.Disconnections += other.Disconnections
	s.Depositions += other.Depositions
}

// NewChecker returns a checker for w.
func NewChecker(w *world.World) *Checker {
	verdict := &Verdict{w: w}
	return &Checker{
		Verdict:          verdict,
		w:                w,
		durability:       durability{w: w, verdict: verdict, rolledBack: map[string]bool{}},
		maintenance:      maintenance{w: w, verdict: verdict, acked: map[string]string{}, expendable: map[string]bool{}},
		service:          service{crashes: map[string][]time.Time{}, resumed: map[string]time.Time{}},
		proxyGenerations: map[string]int64{},
		mayResetProxy:    map[string]bool{},
		registered:       map[string]time.Time{},
	}
}

// Stats returns the counters.
func (c *Checker) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Depositions = c.w.Store.Depositions()
	return c.stats
}

// ExpectDisconnections doesn't count the loss of connections that were open before end is called.
func (c *Checker) ExpectDisconnections() (end func()) {
	set := func(t time.Time) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.expectedLossesUntil = t
	}
	set(time.Now().Add(time.Hour))
	return func() { set(time.Now()) }
}

// AckedSince reports whether a client has received an acknowledgement after t.
func (c *Checker) AckedSince(t time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.durability.lastAck.After(t)
}

// DiskRolledBack tells the checker that the disk of a keeper was restored from a snapshot.
func (c *Checker) DiskRolledBack(keeper string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.durability.diskRolledBack(keeper)
}

// AllowReinitOfLast tells the checker that an operator accepts a resync of db even if it is the
// last standby.
func (c *Checker) AllowReinitOfLast(db string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.maintenance.expendable[db] = true
}

// ExpectArchiveRestored requires that the next primary has all that the archive has now (I18).
func (c *Checker) ExpectArchiveRestored() {
	if last, ok := c.w.Postgres.LastArchived(); ok {
		c.archived.Store(&last)
	}
}

// EndLegacyTolerance enforces all invariants again, starting from the data that the master has
// now. It reports whether any were suspended.
func (c *Checker) EndLegacyTolerance() bool {
	if !c.setTolerant(false) {
		return false
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.durability.forgetLostCommits()
	return true
}

// CheckFinalState checks what must hold when the cluster has recovered from all faults.
func (c *Checker) CheckFinalState() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.durability.checkMaster(term{keeper: c.w.MasterKeeper(), lossless: true}, "the last master")
}

// Failed implements [world.Observer].
func (c *Checker) Failed(err error) { c.Failf(Simulator, "%v", err) }

// Committed implements [pgtest.Watcher].
func (c *Checker) Committed(commit pgtest.Commit) { c.commits.add(commit) }

// BecamePrimary implements [pgtest.Watcher].
func (c *Checker) BecamePrimary(node string, promoted bool) {
	h := c.w.Host(node)
	if h == nil {
		return
	}
	if isStandbyCluster(c.w.ClusterData()) {
		c.Failf(StandbyCluster, "%s became a primary (promoted: %t) in a standby cluster", node, promoted)
	}
	if last := c.archived.Swap(nil); last != nil && !h.Instance.Holds(*last) {
		c.Failf(WholeArchive, "%s was promoted without the WAL up to %s, which the archive had", h.Keeper, last.LSN)
	}
}

// Abandoned implements [pgtest.Watcher].
func (c *Checker) Abandoned(node string, from, to wal.LSN) {
	c.Failf(PromotionAtEnd, "%s was promoted at %s, although it had WAL up to %s", node, from, to)
}

// Dropped implements [pgtest.Watcher].
func (c *Checker) Dropped(node string, commits []pgtest.Commit) {
	c.w.Trace.Printf("%s deletes an old data directory with %d rows", node, len(commits))
	for _, commit := range commits {
		if !c.w.Postgres.HeldElsewhere(commit, nil) {
			c.Failf(NoDataDestroyed, "%s deleted the only copy of row %d (%s)", node, commit.Row, commit.LSN)
			return
		}
	}
}

// Mixed implements [pgtest.Watcher].
func (c *Checker) Mixed(node, from, how string) {
	c.Failf(NoDataDestroyed, "%s mixed two histories with the same timeline ID (%s, from %s)", node, how, from)

	if h := c.w.Host(node); h != nil && how == "rewind" && c.w.Process(h.Keeper).Legacy {
		if db := c.w.ClusterData().DBOf(h.Keeper); db != nil {
			c.mixedByLegacy.Store(db.UID, true)
		}
	}
}

// MixedByLegacy reports whether a keeper of 0.17 has given the DB its data by a pg_rewind between two histories with
// the same timeline ID.
func (c *Checker) MixedByLegacy(db string) bool {
	_, mixed := c.mixedByLegacy.Load(db)
	return mixed
}

// Event implements [pgtest.Watcher].
func (c *Checker) Event(node, what string) {
	c.w.Trace.Printf("%s %s", node, what)
	if !strings.HasPrefix(what, "streaming") {
		c.activity(time.Now(), "%s was %s", node, what)
	}
}

// ProcessStarted implements [world.Observer].
func (c *Checker) ProcessStarted(p *world.Process) {
	// An upgrade without faults must keep every guarantee.
	if p.Legacy && p.Kind != world.Proxy && c.w.Config.Profile != world.Upgrade {
		c.setTolerant(true)
	}
}

// InstanceOperated implements [world.Observer].
func (c *Checker) InstanceOperated(p *world.Process, op world.Operation) {
	const startupGrace = 5 * time.Second // in which a new keeper process takes over its instance

	c.mu.Lock()
	defer c.mu.Unlock()
	if since, ok := c.registered[p.ID]; ok && time.Since(since) > startupGrace {
		c.activity(time.Now(), "%s began a %s", p.ID, op)
	}

	switch op {
	case world.OpStart, world.OpStop, world.OpHandOver:
		c.maintenance.checkPauseHonored(p, op)
	case world.OpBaseBackup:
		if c.expectations().resyncForbidden {
			c.Failf(NoNeedlessResync, "%s began a %s although its data was complete", p.ID, op)
		}
	case world.OpStartPrimary, world.OpPromote:
		c.w.Trace.Printf("%s: %s", p.ID, op)
		c.durability.takeOver(p.Name)
		if read := p.LastRead(); !c.durability.wasMasterSince(p.Name, read) {
			c.Failf(PromotionAfterRead, "%s began a %s, but has not been master since its last read %s ago",
				p.ID, op, time.Since(read))
		}
	}
}

// FileSaved implements [world.Observer].
func (c *Checker) FileSaved(p *world.Process, name string, before, after []byte) {
	if name != world.DBStateFile {
		return
	}
	previous, next := world.ParseDBState(before), world.ParseDBState(after)
	if previous.UID == next.UID && next.Generation < previous.Generation {
		c.Failf(Monotonicity, "%s applied generation %d of db %s after generation %d",
			p.ID, next.Generation, next.UID, previous.Generation)
	}
}

// ProxyForwarded implements [world.Observer].
func (c *Checker) ProxyForwarded(p *world.Process, to *world.Host) {
	c.mu.Lock()
	defer c.mu.Unlock()

	master, replaced := c.durability.successorAt(to.Keeper, time.Now())
	if !replaced || p.Dead() {
		return
	}
	if to.Instance.State().Commits {
		c.Failf(Fencing, "%s forwards to the primary of %s, %s after %s took over",
			p.ID, to.Keeper, time.Since(master.tookOver), master.keeper)
	}
}

// SentinelWrote implements [world.Observer].
func (c *Checker) SentinelWrote(p *world.Process) {
	if leader := c.w.Store.Leader(); leader != p.UID {
		c.Failf(Monotonicity, "%s (%s) wrote the cluster data while %q was the leader", p.ID, p.UID, leader)
	}
}

// ClientAcked implements [world.Observer].
func (c *Checker) ClientAcked(client string, row int64) {
	commit, ok := c.commits.byRow(row)
	if !ok {
		c.Failf(CommitOnMaster, "%s got an acknowledgement of row %d, which was never committed", client, row)
		return
	}
	c.w.Trace.Printf("%s acked %d on %s", client, row, commit.Host)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Acks++
	c.durability.acknowledged(commit)
	c.service.acknowledged()
}

// ClientRead implements [world.Observer].
func (c *Checker) ClientRead(client, node string, serial int64) {
	commit, ok := c.commits.bySerial(serial)
	if !ok {
		c.Failf(ReadDurability, "%s read a row that was never committed", client)
		return
	}
	c.w.Trace.Printf("%s read %d on %s", client, commit.Row, node)

	// A client reaches a standby if that has taken over the master's address, or is the master of
	// a standby cluster. Nothing is guaranteed about what it reads there.
	if h := c.w.Host(node); h != nil && !h.Instance.State().Primary {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.durability.add(visibleCommit{Commit: commit, read: true})
}

// DirectClientAnswered implements [world.Observer].
func (c *Checker) DirectClientAnswered(client string, by *world.Host, sent time.Time, row int64) {
	c.w.Trace.Printf("%s got an answer from %s for row %d", client, by.Node, row)
	commit, isCommit := c.commits.byRow(row)

	c.mu.Lock()
	defer c.mu.Unlock()
	if master, replaced := c.durability.successorAt(by.Keeper, sent); replaced {
		c.Failf(NoStaleAnswer, "%s answered a request that was sent %s after %s took over",
			by.Keeper, sent.Sub(master.tookOver), master.keeper)
	}
	if row != 0 && isCommit { // unlike in ClientAcked, this shows nothing about the service of the proxies
		c.durability.add(visibleCommit{Commit: commit})
	}
}

// ClientDisconnected implements [world.Observer].
func (c *Checker) ClientDisconnected(client string, lastAnswer time.Time, err error) {
	c.activity(lastAnswer, "%s was disconnected (%v)", client, err)

	c.mu.Lock()
	defer c.mu.Unlock()
	if lastAnswer.After(c.expectedLossesUntil) {
		c.w.Trace.Printf("%s was disconnected: %v", client, err)
		c.stats.Disconnections++
	}
}

// StoreChanged implements [world.Observer].
func (c *Checker) StoreChanged(ch world.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if ch.Invalid != nil {
		c.Failf(ValidClusterData, "invalid cluster data was written: %v", ch.Invalid)
	}
	if s := ch.Switchover; s != nil {
		c.w.Trace.Printf("switchover %s: %s, from %s to %s %s", s.ID, s.Phase, s.Master, s.Target, s.Why)
	}
	c.maintenance.storeChanged(ch)
	if ch.After != ch.Before {
		c.clusterDataChanged(ch)
	}
	c.checkReports(ch)
}

// checkReports checks what the processes publish about themselves.
func (c *Checker) checkReports(ch world.Change) {
	for _, info := range ch.Sentinels {
		if slices.ContainsFunc(info.Problems, func(p event.Problem) bool { return p.Code == event.InvalidDecision }) {
			c.Failf(ValidClusterData, "sentinel %s has computed invalid cluster data: %v", info.UID, info.Problems)
		}
	}

	for _, info := range ch.Proxies {
		// A proxy of 0.17 writes unconditionally, so an old write may arrive late. That is harmless.
		isLegacy := !info.Protocol.IsExtended()
		if previous := c.proxyGenerations[info.UID]; info.Generation < previous && !isLegacy {
			if !c.mayResetProxy[info.UID] {
				c.Failf(Monotonicity, "proxy %s published generation %d after %d", info.UID, info.Generation, previous)
			}
			delete(c.mayResetProxy, info.UID)
		}
		c.proxyGenerations[info.UID] = info.Generation
	}
}

func isStandbyCluster(cd *cluster.ClusterData) bool {
	return cd != nil && cd.Cluster.Spec.Settings().Role == cluster.RoleStandby
}

// MasterSuspected implements [world.Observer].
func (c *Checker) MasterSuspected(by *world.Process) {
	c.activity(time.Now(), "%s suspected the master", by.ID)
}

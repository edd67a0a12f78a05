package invariants

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/pgtest"
	"stolon/tests/sim/world"
)

// commitLog holds every commit of any instance. It is safe for concurrent use.
type commitLog struct {
	mu      sync.Mutex
	rows    map[int64]pgtest.Commit
	serials map[int64]pgtest.Commit
}

func (l *commitLog) add(c pgtest.Commit) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rows == nil {
		l.rows = map[int64]pgtest.Commit{}
		l.serials = map[int64]pgtest.Commit{}
	}
	l.rows[c.Row] = c
	l.serials[c.Serial] = c
}

func (l *commitLog) byRow(row int64) (pgtest.Commit, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, ok := l.rows[row]
	return c, ok
}

func (l *commitLog) bySerial(serial int64) (pgtest.Commit, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c, ok := l.serials[serial]
	return c, ok
}

// A visibleCommit is one that a client knows of: it was acknowledged, or read.
type visibleCommit struct {
	pgtest.Commit
	read bool
}

func (c visibleCommit) invariant() ID {
	if c.read {
		return ReadDurability
	}
	return Durability
}

func (c visibleCommit) String() string {
	how := "acknowledged"
	if c.read {
		how = "read"
	}
	return fmt.Sprintf("row %d (%s, committed %s ago on %s, %s)", c.Row, c.LSN, time.Since(c.Time), c.Host, how)
}

// A term is the time for which one keeper has the master.
type term struct {
	start  time.Time
	keeper string
	// tookOver is when its promotion was requested, or else clients were routed to it; zero before.
	// Until then the former master may serve clients on grants (protocol.md L5).
	tookOver time.Time
	// lossless is set if the election must keep every visible commit.
	lossless bool
	// mayLoseExternalData is the exception for a standby cluster whose promotion is incomplete
	// (protocol.md S11).
	mayLoseExternalData bool
}

// inForceAt reports whether the term's master had taken over before that time.
func (t term) inForceAt(at time.Time) bool { return !t.tookOver.IsZero() && t.tookOver.Before(at) }

// mayLose reports whether the election that began the term may lose the commit.
func (t term) mayLose(c visibleCommit) bool {
	isExternal := c.read && c.Host == world.ExternalHost
	return !t.lossless || (t.mayLoseExternalData && isExternal)
}

// durability checks that the commits that clients know of survive (I1, I3, I4, I11, K5).
type durability struct {
	w       *world.World
	verdict *Verdict

	terms   []term
	visible []visibleCommit // except those that were legitimately lost
	lastAck time.Time

	// rolledBack holds the keepers whose disk was rolled back while they counted as in sync. I4
	// doesn't apply to them, because they can't be elected until they have reported their position,
	// which removes them from the standbys in sync (protocol.md S9).
	rolledBack map[string]bool
	// checkedInSync identifies the master and the standbys for which I4 was last checked.
	checkedInSync string
	// commitsWaitSince is when a non-empty synchronous list came into force; zero if there is none.
	commitsWaitSince time.Time
}

func (d *durability) holds(keeper string, c visibleCommit) bool {
	return d.w.Host(keeper).Instance.Holds(c.Commit)
}

func (d *durability) currentTerm() term {
	if len(d.terms) == 0 {
		return term{}
	}
	return d.terms[len(d.terms)-1]
}

func (d *durability) beginTerm(t term) {
	t.start = time.Now()
	d.terms = append(d.terms, t)
	d.checkMaster(t, "elected")
}

// takeOver records that the keeper carries out its latest election.
func (d *durability) takeOver(keeper string) {
	for i, t := range slices.Backward(d.terms) {
		if t.keeper != keeper {
			continue
		}
		if t.tookOver.IsZero() {
			d.terms[i].tookOver = time.Now()
		}
		return
	}
}

// successorAt returns the term that had replaced the keeper's at that time. replaced is false if the
// keeper had the last master that took over, or was elected since.
func (d *durability) successorAt(keeper string, at time.Time) (successor term, replaced bool) {
	for _, t := range slices.Backward(d.terms) {
		if t.keeper == keeper && !t.start.After(at) {
			return term{}, false
		}
		if t.inForceAt(at) {
			return t, true
		}
	}
	return term{}, false
}

// wasMasterSince reports whether the keeper has had the master at any time since then.
func (d *durability) wasMasterSince(keeper string, since time.Time) bool {
	for _, t := range slices.Backward(d.terms) {
		if t.keeper == keeper {
			return true
		}
		if t.start.Before(since) {
			break
		}
	}
	return false
}

// checkMaster checks that the master has all visible commits, and forgets those that it may lack.
func (d *durability) checkMaster(t term, role string) {
	d.visible = slices.DeleteFunc(d.visible, func(c visibleCommit) bool {
		if d.holds(t.keeper, c) {
			return false
		}
		if !t.mayLose(c) {
			d.verdict.Failf(c.invariant(), "%s is %s and lacks %s", t.keeper, role, c)
		}
		return true
	})
}

// acknowledged checks a commit that a client has just got an acknowledgement of.
func (d *durability) acknowledged(commit pgtest.Commit) {
	c := visibleCommit{Commit: commit}
	d.lastAck = time.Now()

	var keeper string
	if h := d.w.Host(c.Host); h != nil {
		keeper = h.Keeper
	}
	if master, replaced := d.successorAt(keeper, c.Time); replaced {
		d.verdict.Failf(CommitOnMaster, "%s was committed %s after %s took over",
			c, c.Time.Sub(master.tookOver), master.keeper)
	}
	d.add(c)
}

// add checks a commit that has just become visible. The master may have changed since it was made.
func (d *durability) add(c visibleCommit) {
	if keeper := d.currentTerm().keeper; !d.holds(keeper, c) {
		if !slices.ContainsFunc(d.terms, func(t term) bool { return !t.inForceAt(c.Time) && t.mayLose(c) }) {
			d.verdict.Failf(c.invariant(), "%s is the master and lacks %s", keeper, c)
		}
		return
	}
	d.visible = append(d.visible, c)

	cd := d.w.ClusterData()
	if master := cd.Master(); master == nil || !master.Spec.SynchronousReplication {
		return
	}
	hadToWait := !d.commitsWaitSince.IsZero() && d.commitsWaitSince.Before(c.Time)
	if !c.read && hadToWait && !d.w.Postgres.HeldElsewhere(c.Commit, d.w.Host(c.Host).Instance) {
		d.verdict.Failf(CommitReplicated, "no standby has %s", c)
	}
	d.checkInSync(cd, []visibleCommit{c})
}

// syncListChanged tracks the master's synchronous standbys in a new version of the cluster data.
func (d *durability) syncListChanged(cd *cluster.ClusterData) {
	master := cd.Master()
	if master == nil || cd.Cluster.Status.Phase != cluster.Normal || !master.Spec.SynchronousReplication {
		d.checkedInSync = ""
		d.commitsWaitSince = time.Time{}
		return
	}

	if !commitsWait(master) {
		d.commitsWaitSince = time.Time{}
	} else if d.commitsWaitSince.IsZero() && master.Status.CurrentGeneration == master.Generation {
		d.commitsWaitSince = time.Now()
	}

	inSync := world.InSync(master)
	maps.DeleteFunc(d.rolledBack, func(keeper string, _ bool) bool {
		db := cd.DBOf(keeper)
		return db == nil || !slices.Contains(inSync, db.UID)
	})
	if id := fmt.Sprint(master.UID, inSync); id != d.checkedInSync {
		d.checkedInSync = id
		d.checkInSync(cd, d.visible)
	}
}

// checkInSync checks that each standby that could be elected has the commits.
func (d *durability) checkInSync(cd *cluster.ClusterData, commits []visibleCommit) {
	for _, uid := range world.InSync(cd.Master()) {
		db := cd.DBs[uid]
		if db == nil || d.rolledBack[db.Spec.KeeperUID] {
			continue
		}
		for _, c := range commits {
			if !d.holds(db.Spec.KeeperUID, c) {
				d.verdict.Failf(InSyncHasCommits, "%s counts as in sync and lacks %s", db.Spec.KeeperUID, c)
				return
			}
		}
	}
}

// diskRolledBack forgets the commits that no data directory holds any more: stolon can't keep those.
func (d *durability) diskRolledBack(keeper string) {
	d.rolledBack[keeper] = true
	d.visible = slices.DeleteFunc(d.visible, func(c visibleCommit) bool {
		return !d.w.Postgres.HeldElsewhere(c.Commit, nil)
	})
}

// forgetLostCommits restarts the history with the current master and its data.
func (d *durability) forgetLostCommits() {
	current := d.currentTerm()
	d.terms = []term{current}
	d.visible = slices.DeleteFunc(d.visible, func(c visibleCommit) bool { return !d.holds(current.keeper, c) })
}

// Package plan decides for the leading sentinel: from everything that the store holds,
// and what this sentinel remembers of having seen, it derives the next cluster data. It is pure:
// the caller reads the store and the clocks, and writes what comes out.
//
// Start with Next, which shows the steps of a pass in their order; each has its own file.
// observe.go has the memory. It contains only observations with their times, so nothing must be
// undone if a write fails.
package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// View is the content of the store at one moment.
type View struct {
	// Newest is the revision of the newest key. If it changes, the store accepts writes.
	Newest  int64
	Data    *cluster.ClusterData
	Keepers map[string]cluster.KeeperInfo
	Proxies map[string]cluster.ProxyInfo
	// Withdrawn has the UIDs of proxies that have stopped normally.
	Withdrawn []string
	// Election is the record of the last election (doc/protocol.md S11), nil if there is none.
	Election *ElectionRecord
	// Forked has the UIDs of DBs that may have created a timeline that differs from the master's
	// (doc/protocol.md K7).
	Forked []string
	// LastRoute is the DB to which the proxies last forwarded clients; nil unless the route is
	// cut.
	LastRoute *LastRoute
	// Init says which data an operator gave up for a new cluster; nil if none.
	Init *cluster.InitRecord
	// Replayed has the recorded positions of the DBs.
	Replayed cluster.ReplayedRecord
	// NewFields has the last known values of the spec's fields that programs of 0.17 remove; nil
	// if there are none.
	NewFields *cluster.NewFields
	// Request is a requested switchover, and Switchover the one in progress; nil if there is
	// none.
	Request    *cluster.SwitchoverRequest
	Switchover *cluster.Switchover
	// Planned is the last switchover that a sentinel began by itself; nil if there was none
	// lately.
	Planned *cluster.PlannedSwitchover `json:",omitempty"` // missing in older recordings
	// Scheduled is a switchover that an operator has scheduled; nil if there is none.
	Scheduled *cluster.ScheduledSwitchover `json:",omitempty"`
	// Pause is not nil while an operator has paused this cluster.
	Pause *cluster.Pause
	// Reinit is the request to replace a standby's data with a new copy; nil if there is none.
	// CopyAnew has the UIDs of the DBs that were added for such requests.
	Reinit   *cluster.ReinitRequest `json:",omitempty"`
	CopyAnew []string               `json:",omitempty"`
}

// Moment is the time of a pass.
type Moment struct {
	Now  time.Duration // see package clock
	Wall time.Time     // for records, not for decisions
}

// Input is the input of a pass.
type Input struct {
	View
	Moment
	StoreTimeout time.Duration
	// ReadTook is how long the read of the View took; 0 for the copy of a watch.
	ReadTook time.Duration
	// NewLeader reports that this sentinel has written nothing since it became the leader.
	// Records in the store may then be as old as the previous leader's last write.
	NewLeader bool
	NewUID    func() string   `json:"-"`
	Pick      func(n int) int `json:"-"` // a random number in [0, n)
}

// Decision is the result of a pass.
type Decision struct {
	// Data is the cluster data to write; nil if there is nothing to write.
	Data *cluster.ClusterData
	// Ext is written in the same transaction as Data.
	Ext []ExtWrite
	// Events describe the effect of the write. They are true only if it succeeds.
	Events []event.Event
	// Waiting says what is not done yet, and why.
	Waiting []event.Event
	// WhyNotReplaced says why a failed master can't be replaced; "" if it can, or if there is no
	// need.
	WhyNotReplaced string
	// Probe says what to find out now; nil for nothing.
	Probe *Probe
	// Death reports that the decision is based on the master's death; see DeathRecorded.
	Death bool
	// Wake is when to decide again even if nothing changes; 0 for never.
	Wake time.Duration
}

// Usable returns d if the cluster data in it is valid. Otherwise it returns a decision that
// writes nothing and reports this, because no sentinel could repair invalid data in the store.
func (d Decision) Usable() Decision {
	if d.Data == nil {
		return d
	}
	err := d.Data.Validate()
	if err == nil {
		return d
	}
	invalid := event.Event{Code: event.InvalidDecision, Why: err.Error()}
	return Decision{Wake: d.Wake, Waiting: append(slices.Clone(d.Waiting), invalid)}
}

// ExtWrite is a write to a key below ext/. A nil Value deletes the key.
type ExtWrite struct {
	Name  string
	Value any
}

// Names below ext/.
const (
	ExtElection = "election"
	ExtForked   = "forked/" // followed by the DB UID
)

// ElectionRecord is what must be known about an election until the new master's standbys are
// known to be in sync (doc/protocol.md S11).
type ElectionRecord struct {
	ClusterUID          string   `json:"clusterUID"`
	DB                  string   `json:"db"`         // the elected DB
	Generation          int64    `json:"generation"` // the DB's generation, which is valid while the standbys are those of the election
	SynchronousStandbys []string `json:"synchronousStandbys"`
	Timeline            uint64   `json:"timeline"`         // the timeline before the promotion
	Previous            string   `json:"previous"`         // the master before it
	Routed              bool     `json:"routed,omitempty"` // clients were routed to it
	// AlwaysWaited reports that each commit since had to wait for a standby on the master's
	// timeline, or for the placeholder. An operator may have let the master go on alone in
	// between, and a keeper of 0.17 takes one on the timeline before for such a standby
	// (doc/protocol.md K5).
	AlwaysWaited bool `json:"alwaysWaited,omitempty"`

	// Route is the proxies' generation at the election. Its route is empty.
	Route int64 `json:"route,omitempty"`
	// AllCut reports that every proxy had published that generation, had passed its deadline or
	// had exited. This also holds for later elections, until the route changes.
	AllCut bool `json:"allCut,omitempty"`
	// PreviousDown reports that the previous master had been shut down, so a proxy that had not
	// cut reaches no primary. This holds only for this election, because the previous master
	// could be elected next and become a primary again.
	PreviousDown bool `json:"previousDown,omitempty"`
}

// ForkedRecord says why a DB is in View.Forked.
type ForkedRecord struct {
	ClusterUID string `json:"clusterUID"`
	DB         string `json:"db"`
	ReplacedBy string `json:"replacedBy"`
}

// pass is the state of one call of Next. cd is the next cluster data, old the present one.
type pass struct {
	Input
	mem      Memory
	old, cd  *cluster.ClusterData
	settings cluster.Settings
	out      Decision
	forced   map[string]bool // keepers that an operator failed
	elected  *ElectionRecord // the record of an election in this pass
	// progress is the next View.Replayed. lossNoted reports that a loss of WAL, or a sign of one,
	// must be written. proveAgain reports that the master must report again which standbys are in
	// sync.
	progress              map[string]cluster.Replayed
	lossNoted, proveAgain bool
}

// Next decides the next step. It doesn't change its arguments. in.Data must have passed
// ClusterData.Check.
func Next(in Input, mem Memory) Decision {
	p := &pass{Input: in, mem: mem, old: in.Data, cd: in.Data.Clone(), forced: map[string]bool{}, progress: in.Replayed.ValidUnder(in.Data.Cluster.Status.Master)}
	p.keepNewFields()
	p.settings = p.cd.Cluster.Spec.Settings()
	p.normalize()
	p.refuseForced()
	p.recordKeepers()
	p.recordDBs()
	if replaced := p.cd.Cluster.Spec.Overrides(); len(replaced) > 0 {
		p.addWaiting(event.InvalidSpecValues, event.Event{Why: strings.Join(replaced, "; ")})
	}
	p.refusals()
	if p.contradicted() {
		return p.freeze()
	}
	p.recordOutageEnd()

	switch p.cd.Cluster.Status.Phase {
	case cluster.Initializing:
		p.initialize()
	case cluster.Normal:
		if p.Pause != nil {
			p.stepPaused()
		} else {
			p.stepCluster()
		}
	default:
		p.addWaiting(event.UnknownPhase, event.Event{Why: string(p.cd.Cluster.Status.Phase)})
	}

	p.copySpec()
	p.setFollowers()
	p.bumpGenerations()
	p.keepRecords()
	p.keepLastRoute()
	p.finish()
	return p.out
}

// stepCluster moves an initialised cluster one step.
func (p *pass) stepCluster() {
	p.removeDeadKeepers()
	master := p.cd.Master()
	if master == nil {
		p.addWaiting(event.MasterNotFound, event.Event{DB: p.cd.Cluster.Status.Master})
		return
	}
	p.recordFlushed(master)
	p.noteLostWAL(master)
	p.tellUnanswered(master)
	p.tellSilentProxies()
	if p.switchover(master) {
		p.consumeForced(master)
		return
	}
	if why := p.masterFailed(master); why != "" {
		p.replaceMaster(master, why)
		p.consumeForced(master)
		return
	}
	if p.confirmMasterDeath(master) {
		p.out.Death, master.Status.Healthy, p.keeperOf(master).Status.Healthy = true, false, false
		k := p.keeperOf(master)
		s := p.mem.keepers[k.UID]
		k.Status.Ended, k.Status.DiedAfter, k.Status.LastHeartbeat = cluster.Died, s.infoUID, p.Wall.Add(s.since-p.Now)
		sign := "its address refuses connections"
		if s.container == ContainerEnded {
			sign = "its container has ended"
		}
		p.addEvent(event.MasterDeathConfirmed, event.Event{DB: master.UID, Keeper: master.Spec.KeeperUID,
			Why: fmt.Sprintf("its keeper did not answer for %s and %s", pingTimeout, sign)})
		p.replaceMaster(master, "the master is dead")
		return
	}
	p.consumeForced(nil)
	p.followSpec(master)
	if p.elected != nil {
		return
	}
	if p.routeProxies(master) {
		return // a change of route is a step of its own
	}
	if !p.isServing(master) {
		return
	}
	p.removeOldMasters(master)
	p.removeInvalid(master)
	p.removeStuck(master)
	p.removeUnprovisioned(master)
	p.settleStandbys(master)
	p.reinit(master)
	p.syncStandbys(master)
	p.countStandbys(master)
	p.pointStandbys(master)
	p.tellWhoIsAwaited(master)
}

// addEvent adds an event that the write causes.
func (p *pass) addEvent(code event.Code, e event.Event) {
	e.Code = code
	p.out.Events = append(p.out.Events, e)
}

// addWaiting adds a reason why the pass did not do something.
func (p *pass) addWaiting(code event.Code, e event.Event) {
	e.Code = code
	p.out.Waiting = append(p.out.Waiting, e)
}

// wakeAt requests another pass at t, if t is in the future.
func (p *pass) wakeAt(t time.Duration) {
	// One tick later, because the deadlines are compared with "more than".
	t += time.Millisecond
	if t > p.Now && (p.out.Wake == 0 || t < p.out.Wake) {
		p.out.Wake = t
	}
}

// normalize adds what invalid data may lack, so that the other steps need not check for it.
func (p *pass) normalize() {
	if p.cd.Keepers == nil {
		p.cd.Keepers = map[string]*cluster.Keeper{}
	}
	if p.cd.DBs == nil {
		p.cd.DBs = map[string]*cluster.DB{}
	}
	if p.cd.Proxy == nil {
		p.cd.Proxy = &cluster.Proxy{}
	}
	for _, uid := range cluster.SortedKeys(p.cd.Keepers) {
		if p.cd.Keepers[uid] == nil {
			delete(p.cd.Keepers, uid)
		}
	}
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		db := p.cd.DBs[uid]
		if db == nil || db.Spec == nil || p.cd.Keepers[db.Spec.KeeperUID] == nil {
			p.addEvent(event.OrphanedDBRemoved, event.Event{DB: uid})
			delete(p.cd.DBs, uid)
		}
	}
}

func (p *pass) keeperOf(db *cluster.DB) *cluster.Keeper { return p.cd.Keepers[db.Spec.KeeperUID] }

// report returns the keeper's last report about the DB; nil if there is none.
func (p *pass) report(db *cluster.DB) *cluster.PostgresState {
	return p.mem.report(db)
}

// runsOurKeeper reports whether the DB's keeper is of this project and not of 0.17, according to
// the features that it announces (doc/protocol.md V1).
func (p *pass) runsOurKeeper(db *cluster.DB) bool {
	return p.mem.keepers[db.Spec.KeeperUID].info.Features.Has(cluster.FailClosedPromotion)
}

func converged(db *cluster.DB) bool {
	return db.Status.CurrentGeneration == db.Generation
}

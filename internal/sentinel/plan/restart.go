package plan

import (
	"cmp"
	"slices"
	"time"

	"stolon/internal/cluster"
)

// RestartWaitTimeout is how long a rolling restart waits for a standby that is far behind, and may never catch up.
// After the same time, the leading sentinel reports any other member for which it still waits.
const RestartWaitTimeout = 30 * time.Second

// A RestartRequest says which instances are to be restarted, and what its caller knows beyond the store's content.
type RestartRequest struct {
	// Keepers restricts the plan to these keepers, unless it is nil.
	Keepers []string
	// Pending restricts the plan to the instances whose parameters need a restart.
	Pending bool
	// InPlace restarts the master without a switchover.
	InPlace bool
	// Single disregards the problems of other members, which this restart may be meant to repair. It still waits for
	// their restarts.
	Single bool
	// LowersLimit plans for a change that lowers a cluster.StandbyLimit, and that the keepers don't have yet.
	LowersLimit bool

	// Restarted is the keeper whose instance the caller has just restarted. It is never skipped, but must work again.
	Restarted string
	// IgnoreLag is set once the caller has waited for RestartWaitTimeout.
	IgnoreLag bool
	// Lagging has the keepers whose lag is ignored at once, because they were far behind before the first restart, or
	// have not caught up in an earlier wait.
	Lagging []string
	// Silent has the keepers whose heartbeats are overdue.
	Silent []string
	// LoginRequest returns the ID of the cluster.ConnectionRequest for which a standby must have logged in at the master.
	// If it is nil, logins are disregarded.
	LoginRequest func(standby *cluster.DB) string
}

func (r RestartRequest) includes(keeper string) bool {
	return r.Keepers == nil || slices.Contains(r.Keepers, keeper)
}

// A RestartPlan is what remains of a rolling restart.
type RestartPlan struct {
	// Steps is in the order of the restarts. The first may begin if Obstacle is nil.
	Steps    []RestartStep
	Obstacle *RestartObstacle
	// Skipped has the requested members that are neither restarted nor waited for.
	Skipped []RestartObstacle
}

// Keepers returns the keepers of the steps, in their order.
func (p RestartPlan) Keepers() []string {
	var keepers []string
	for _, step := range p.Steps {
		keepers = append(keepers, step.Keeper)
	}
	return keepers
}

// A RestartStep is the restart of one instance.
type RestartStep struct {
	Keeper string
	Method RestartMethod
	// WritesWait is true if commits lack a synchronous standby until the instance is back as one.
	WritesWait bool
}

// RestartMethod says how an instance is restarted.
type RestartMethod int

// The methods.
const (
	RestartStandby      RestartMethod = iota
	RestartMaster                     // in place, after the standbys
	RestartMasterFirst                // in place, because no standby can lower a limit before its master
	RestartBySwitchover               // after the standbys; the master returns as a standby
)

// Restarts plans a rolling restart (protocol.md S25). The leading sentinel, "stolonctl restart" and the previews of a
// change all use it. It has no state: a caller executes the first step, and asks again. v.Data must be valid.
//
// The standbys restart first, so that a value with which PostgreSQL doesn't start affects only one of them, and so that
// they have a higher limit before the master does. Those that commits wait for are the last of them.
func Restarts(v cluster.View, request RestartRequest) RestartPlan {
	if v.Data.Master() == nil {
		return RestartPlan{}
	}
	p := restartPlanner{view: v, request: request, settings: v.Data.Cluster.Spec.Settings()}
	p.master = p.member(v.Data.Master())

	var members []restartMember
	for _, keeper := range cluster.SortedKeys(v.Data.Keepers) {
		if db := v.Data.DBOf(keeper); db != nil {
			members = append(members, p.member(db))
		}
	}
	slices.SortStableFunc(members, func(a, b restartMember) int { return cmp.Compare(p.rank(a), p.rank(b)) })

	var result RestartPlan
	for _, m := range members {
		if !request.includes(m.keeper) {
			continue
		}

		needsRestart := m.isDue() || p.awaitsLowerLimit(m)
		if cause := p.skipCause(m); cause != "" {
			result.Skipped = append(result.Skipped, RestartObstacle{Keeper: m.keeper, Cause: cause})
		} else if needsRestart || !request.Pending {
			result.Steps = append(result.Steps, p.step(m))
		}
	}
	result.Obstacle = cmp.Or(p.obstacle(members, result.Steps), p.loginObstacle(members, result.Steps))
	return result
}

// restartPlanner has the input of Restarts.
type restartPlanner struct {
	view     cluster.View
	request  RestartRequest
	settings cluster.Settings
	master   restartMember
}

// restartMember is a DB with its keeper's last heartbeat. info and report are zero if there is none.
type restartMember struct {
	*cluster.DB
	keeper   string
	isMaster bool
	info     cluster.KeeperInfo
	report   cluster.PostgresState
}

func (p *restartPlanner) member(db *cluster.DB) restartMember {
	keeper := db.Spec.KeeperUID
	m := restartMember{DB: db, keeper: keeper, isMaster: db == p.view.Data.Master(), info: p.view.Keepers[keeper]}
	if report := m.info.ReportAbout(db); report != nil {
		m.report = *report
	}
	return m
}

// isDue reports whether the instance needs a restart, or did when it was last healthy.
func (m restartMember) isDue() bool {
	if m.report.Healthy {
		return m.report.RestartDue
	}
	return m.Status.RestartDue
}

// restartRank is a member's place in the order of the restarts.
type restartRank int

// The ranks, from the first restart to the last.
const (
	rankPausedStandby  restartRank = iota // its replay has paused until its restart
	rankLoweringMaster                    // no standby can lower a limit before its master
	rankUnlistedStandby
	rankListedStandby
	rankMaster
)

func (p *restartPlanner) rank(m restartMember) restartRank {
	switch {
	case m.report.LimitsTooLow:
		return rankPausedStandby
	case m.isMaster && p.masterGoesFirst():
		return rankLoweringMaster
	case m.isMaster:
		return rankMaster
	case p.master.Lists(m.UID):
		return rankListedStandby
	}
	return rankUnlistedStandby
}

// masterGoesFirst reports whether the master has yet to restart with a lower cluster.StandbyLimit. A standby must not
// run with a lower limit than its master, so the usual order is reversed.
func (p *restartPlanner) masterGoesFirst() bool {
	return p.request.LowersLimit || (p.master.report.LowersLimit && p.master.isDue())
}

// awaitsLowerLimit reports whether the standby's restart will be due when it has replayed the master's lower limit. It
// is false if the master keeps its limit, as that of a standby cluster may have to, or waits for the standbys.
func (p *restartPlanner) awaitsLowerLimit(m restartMember) bool {
	cannotLowerYet := !m.isMaster && m.report.LowersLimit && !m.isDue()
	masterHasLowered := !p.master.report.LowersLimit && !p.master.isDue() && !p.master.info.IsLegacy()
	return cannotLowerYet && (masterHasLowered || p.masterGoesFirst())
}

// step returns how the member is restarted, and whether writes wait meanwhile.
func (p *restartPlanner) step(m restartMember) RestartStep {
	data, step := p.view.Data, RestartStep{Keeper: m.keeper}
	hasMinimum := p.settings.MinSynchronousStandbys > 0

	switch {
	case !m.isMaster:
		step.WritesWait = hasMinimum && p.isIrreplaceable(m.DB)
	case p.masterGoesFirst():
		step.Method = RestartMasterFirst
	case p.request.InPlace || len(data.Keepers) == 1:
		step.Method = RestartMaster
	default:
		// The switchover promotes one of the synchronous standbys, so the commits lack that one until the master is back.
		step.Method = RestartBySwitchover
		step.WritesWait = hasMinimum && slices.ContainsFunc(data.HealthyStandbys(), p.isIrreplaceable)
	}
	return step
}

// isIrreplaceable reports whether too few other standbys could be synchronous. Without this standby, writes then wait
// or, with a minimum of 0, the master has no successor.
func (p *restartPlanner) isIrreplaceable(db *cluster.DB) bool {
	data := p.view.Data
	return p.settings.Synchronous() && data.MayBeSynchronous(db) &&
		!data.EnoughSyncStandbysWithout(db.UID, p.settings, p.streams)
}

// streams reports whether the standby receives the master's WAL, and its keeper is not about to stop it.
func (p *restartPlanner) streams(db *cluster.DB) bool {
	m := p.member(db)
	isConnected := m.info.PresumesStreaming(db) && !p.master.report.LacksSenderFor(db.UID)
	return m.report.Healthy && !m.info.Stopping && isConnected
}

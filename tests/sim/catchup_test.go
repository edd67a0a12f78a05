package sim

import (
	"context"
	"slices"
	"time"

	"stolon/internal/postgresql"
)

// The scenarios of doc/protocol.md K17. In each of them a standby that can't be elected is ahead of
// all that can when the master fails.
const (
	standbyAhead      = "a standby is ahead of the elected one"
	standbyKeepsGoing = "a standby streams from the old master after the election"
	standbyDiverged   = "a standby is ahead on another history"
	standbySendsNoWAL = "a standby is ahead and sends no WAL"
)

// promotionLimit is how long an elected standby may take to become a primary, whatever its peers do.
const promotionLimit = 5 * time.Second

func init() {
	fits := func(p *plan) bool { return p.keepers > 2 && p.old == "" && (p.sync || p.noMaster != "") }
	// The simulated pg_rewind treats two histories with one timeline number as a violation of I7.
	fitsWithoutRewind := func(p *plan) bool { return fits(p) && !*p.settings.UsePgrewind }
	doubts = append(doubts,
		doubt{standbyAhead, fits, withStandbyAhead((*aheadScenario).masterDies)},
		doubt{standbyKeepsGoing, fits, withStandbyAhead((*aheadScenario).masterKeepsStreaming)},
		doubt{standbyDiverged, fitsWithoutRewind, withStandbyAhead((*aheadScenario).standbyDiverges)},
		doubt{standbySendsNoWAL, fits, withStandbyAhead((*aheadScenario).standbyRejects)},
	)
}

// aheadScenario is a cluster in which only one standby still receives the master's WAL.
type aheadScenario struct {
	*nemesis
	old, ahead *proc
	aheadDB    string
}

// withStandbyAhead partitions all standbys but one that can't be elected from the master, and
// plays the failure. It does nothing if every standby can be elected.
func withStandbyAhead(fail func(*aheadScenario)) func(*nemesis) {
	return func(n *nemesis) {
		s, old := n.s, n.master()
		cd := s.truth.clusterData()
		names := s.names("keeper")
		found := slices.IndexFunc(names, func(name string) bool {
			db := cd.DBOf(name)
			if db == nil || name == old.name {
				return false
			}
			if s.plan.sync {
				return !slices.Contains(cd.Master().Spec.SynchronousStandbys, db.UID)
			}
			return name == s.plan.noMaster
		})
		hasCandidate := slices.ContainsFunc(names, func(name string) bool {
			return s.inSync(name) && name != s.plan.noMaster
		})
		if found < 0 || s.plan.sync && !hasCandidate {
			return
		}
		a := &aheadScenario{nemesis: n, old: old, ahead: s.proc(names[found]), aheadDB: cd.DBOf(names[found]).UID}

		var pairs [][2]string
		for _, name := range names {
			if p := s.proc(name); p != old && p != a.ahead {
				pairs = append(pairs, pair(host(old.n), host(p.n)))
			}
		}
		defer s.expectElection()()
		defer n.cut("standbys from the master", pairs...)()
		s.sleep(20 * time.Millisecond)
		s.instance(old.name).WriteWAL()
		s.sleep(20 * time.Millisecond)
		fail(a)
	}
}

func (a *aheadScenario) masterDies() {
	a.killHost(a.old)
	a.awaitPromotion()
	a.wantStandbyKept()
	a.reboot(a.old)()
}

// masterKeepsStreaming partitions the master from the store. It goes on writing WAL, and the keeper
// of the standby that receives it learns late of the election.
func (a *aheadScenario) masterKeepsStreaming() {
	s := a.s
	defer a.cut("keeper from store", pair(a.old.name, "store"))()
	limit := time.Now().Add(2 * s.plan.silence())
	write := func(until func() bool) {
		for !until() && time.Now().Before(limit) && s.over.Err() == nil {
			s.instance(a.old.name).WriteWAL()
			s.sleep(5 * time.Millisecond)
		}
	}
	write(func() bool { return s.masterKeeper() != a.old.name })
	if s.masterKeeper() == a.ahead.name {
		return // it has become a synchronous standby in the meantime
	}
	a.ahead.pause()
	resume := time.Now().Add(500 * time.Millisecond)
	write(func() bool { return time.Now().After(resume) })
	a.ahead.cont()
	write(a.promoted)
	a.awaitPromotion()
	a.wantStandbyKept()
}

// standbyDiverges relies on I7: no instance streams from another history.
func (a *aheadScenario) standbyDiverges() {
	a.killHost(a.old)
	a.s.sleep(20 * time.Millisecond)
	common := a.s.instance(a.ahead.name).State().Position
	for _, instance := range a.s.instances {
		if state := instance.State(); state.Running {
			common = min(common, state.Position)
		}
	}
	a.s.instance(a.ahead.name).Diverge(common)
	a.awaitPromotion()
	a.reboot(a.old)()
}

func (a *aheadScenario) standbyRejects() {
	instance := a.s.instance(a.ahead.name)
	instance.RejectStandbys(true)
	a.killHost(a.old)
	a.awaitPromotion()
	instance.RejectStandbys(false)
	a.reboot(a.old)()
}

func (a *aheadScenario) promoted() bool {
	elected := a.s.masterKeeper()
	return elected != a.old.name && a.s.instance(elected).State().Primary
}

// awaitPromotion waits for the election, and checks that the promotion follows in time (I15).
func (a *aheadScenario) awaitPromotion() {
	s := a.s
	if !s.await(2*s.plan.silence(), func() bool { return s.masterKeeper() != a.old.name }) {
		s.truth.fail("I10: no standby was elected in place of %s", a.old.name)
	}
	if !s.await(promotionLimit, a.promoted) {
		s.truth.fail("I15: %s is not a primary %s after its election", s.masterKeeper(), promotionLimit)
	}
}

// wantStandbyKept checks that the standby that was ahead follows the new master with its data (I15).
func (a *aheadScenario) wantStandbyKept() {
	s := a.s
	removed := func() bool { return s.truth.clusterData().DBs[a.aheadDB] == nil }
	follows := func() bool {
		return s.instance(a.ahead.name).State().Timeline == s.instance(s.masterKeeper()).State().Timeline
	}
	if !s.await(promotionLimit, func() bool { return removed() || follows() }) || removed() {
		s.truth.fail("I15: %s was ahead of %s, and can't follow it", a.ahead.name, s.masterKeeper())
	}
}

// inScenario plays only that scenario, with one synchronous standby and without pg_rewind.
func inScenario(name string) func(*plan) {
	return func(p *plan) {
		synchronous(1, 1)(p)
		inDoubt(name)(p)
		p.settings.UsePgrewind = new(bool)
	}
}

// misreadPeers is an instance whose keeper gets wrong answers about the other standbys.
type misreadPeers struct {
	Instance
	edit         func(*postgresql.PeerState) // nil: the state is right
	alwaysPrefix bool
}

func (m misreadPeers) InspectPeer(ctx context.Context, peer postgresql.Source) (postgresql.PeerState, error) {
	state, err := m.Instance.InspectPeer(ctx, peer)
	if m.edit != nil {
		m.edit(&state)
	}
	return state, err
}

func (m misreadPeers) IsPrefixOf(ctx context.Context, peer postgresql.Source, own postgresql.Sample) (bool, error) {
	isPrefix, err := m.Instance.IsPrefixOf(ctx, peer, own)
	return isPrefix || m.alwaysPrefix, err
}

func (d door) InspectPeer(ctx context.Context, peer postgresql.Source) (state postgresql.PeerState, err error) {
	err = d.do(ctx, func(ctx context.Context) (err error) {
		state, err = d.Instance.InspectPeer(ctx, peer)
		return err
	})
	return state, err
}

func (d door) IsPrefixOf(ctx context.Context, peer postgresql.Source, own postgresql.Sample) (is bool, err error) {
	err = d.do(ctx, func(ctx context.Context) (err error) {
		is, err = d.Instance.IsPrefixOf(ctx, peer, own)
		return err
	})
	return is, err
}

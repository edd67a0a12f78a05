package scenarios

import (
	"slices"
	"time"

	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/world"
)

// promotionTimeout bounds the promotion of an elected standby, whatever its peers do (I15).
const promotionTimeout = 5 * time.Second

var requiresStandbyAhead = requires(ineligibleStandby, twoStandbys, candidate, fullReports)

// standbyAhead is a cluster in which only a standby that can't be elected still receives the
// master's WAL (protocol.md K17).
type standbyAhead struct {
	*faults.Nemesis
	master  *world.Process
	standby *world.Process
	db      string // of the standby
}

// withStandbyAhead sets that up and then calls fail. It does nothing if every standby can be elected.
func withStandbyAhead(fail func(standbyAhead)) func(*faults.Nemesis) {
	return func(n *faults.Nemesis) {
		w, cd := n.World, n.World.ClusterData()
		all := standbys(w)
		i := slices.IndexFunc(all, func(p *world.Process) bool {
			if w.Config.Synchronous() {
				return !slices.Contains(cd.Master().Spec.SynchronousStandbys, cd.DBOf(p.Name).UID)
			}
			return p.Name == w.Config.NeverMaster
		})
		if i < 0 {
			return
		}
		s := standbyAhead{Nemesis: n, master: w.Master(), standby: all[i], db: cd.DBOf(all[i].Name).UID}

		spared := world.NewLink(s.master.Host.Node, s.standby.Host.Node)
		links := slices.DeleteFunc(n.ReplicationLinks(s.master), func(l world.Link) bool { return l == spared })
		defer n.Check.AllowElection()()
		defer w.Network.Partition(links...)()
		w.Sleep(20 * time.Millisecond)
		s.master.Host.Instance.WriteWAL()
		w.Sleep(20 * time.Millisecond)
		fail(s)
	}
}

func masterDies(s standbyAhead) {
	defer s.KillHost(s.master)()
	s.expectPromotion()
	s.expectStandbyKept()
}

// masterKeepsStreaming partitions the master from the store. It keeps writing WAL, and the keeper
// of the standby that receives it learns of the election late.
func masterKeepsStreaming(s standbyAhead) {
	w := s.World
	defer silenceMaster(s.Nemesis)()
	deadline := time.Now().Add(2 * w.Config.SilenceTimeout())
	writeUntil := func(done func() bool) {
		for !done() && time.Now().Before(deadline) {
			s.master.Host.Instance.WriteWAL()
			w.Sleep(5 * time.Millisecond)
		}
	}

	writeUntil(func() bool { return w.MasterKeeper() != s.master.Name })
	if w.MasterKeeper() == s.standby.Name {
		return // it has become synchronous in the meantime
	}
	resume, resumeAt := s.Pause(s.standby), time.Now().Add(500*time.Millisecond)
	writeUntil(func() bool { return time.Now().After(resumeAt) })
	resume()
	writeUntil(s.promoted)

	s.expectPromotion()
	s.expectStandbyKept()
}

// standbyDiverges relies on I7: no instance may stream from another history.
func standbyDiverges(s standbyAhead) {
	defer s.KillHost(s.master)()
	s.World.Sleep(20 * time.Millisecond)

	common := s.standby.Host.Instance.State().Position
	for _, h := range s.World.Hosts() {
		if state := h.Instance.State(); state.Running {
			common = min(common, state.Position)
		}
	}
	s.standby.Host.Instance.Diverge(common)
	s.expectPromotion()
}

func standbySendsNothing(s standbyAhead) {
	instance := s.standby.Host.Instance
	instance.RejectStandbys(true)
	defer s.KillHost(s.master)()
	s.expectPromotion()
	instance.RejectStandbys(false)
}

func (s standbyAhead) promoted() bool {
	elected := s.World.Master()
	return elected.Name != s.master.Name && elected.Host.Instance.State().Primary
}

func (s standbyAhead) expectPromotion() {
	if !awaitFailover(s.Nemesis, s.master, 2*s.World.Config.SilenceTimeout()) {
		s.Check.Failf(invariants.Recovery, "%s is not replaced", s.master.Name)
	}
	if !s.Check.Await(promotionTimeout, s.promoted) {
		s.Check.Failf(invariants.CatchUp, "%s is not a primary %s after its election",
			s.World.MasterKeeper(), promotionTimeout)
	}
}

// expectStandbyKept checks that the standby follows the new master with the data that it has.
func (s standbyAhead) expectStandbyKept() {
	removed := func() bool { return s.World.ClusterData().DBs[s.db] == nil }
	follows := func() bool {
		return s.standby.Host.Instance.State().Timeline == s.World.Master().Host.Instance.State().Timeline
	}
	if !s.Check.Await(promotionTimeout, func() bool { return removed() || follows() }) || removed() {
		s.Check.Failf(invariants.CatchUp, "%s was ahead of %s and can't follow it", s.standby.Name, s.World.MasterKeeper())
	}
}

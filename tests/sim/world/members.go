package world

import (
	"context"
	"strconv"
	"time"

	"stolon/internal/store/kv/memory"
	"stolon/tests/sim/rng"
)

// StoreMembers is the number of the store's members, if Config.StoreEndpoints makes a run model them. Only their
// network is modelled: a message travels between a process, the member that it uses, the leader and a quorum.
const StoreMembers = 3

// StoreMember returns the network node of the store's member on a machine.
func StoreMember(machine int) string { return StoreNode + strconv.Itoa(machine) }

// LeadingMember returns the machine of the store's leader.
func (s *Store) LeadingMember() int { return 1 + int(s.term.Load())%StoreMembers }

// ElectNextMember makes another member the store's leader. Requests that wait for the old one are never answered.
func (s *Store) ElectNextMember() {
	s.term.Add(1)
	s.w.Trace.Printf("%s leads the store", StoreMember(s.LeadingMember()))
	s.w.Network.notifyChange()
}

// memberAt returns the member behind an endpoint of a process. A single endpoint is the member on its own machine.
func (s *Store) memberAt(p *Process, endpoint int) string {
	switch {
	case s.w.Config.OnlyFirstEndpoint:
		return StoreMember(1)
	case s.w.Config.StoreEndpoints == 1:
		return StoreMember(p.number)
	}
	return StoreMember(1 + endpoint)
}

// route waits while a message travels through the store's members.
func (s *Store) route(ctx context.Context, p *Process, r memory.Request, random *rng.Source) error {
	network, sent, term := s.w.Network, time.Now(), s.term.Load()
	for blocked := false; ; blocked = true {
		changed := network.changes()
		if r.Kind != memory.Event && s.term.Load() != term {
			return awaitChange(ctx, p, nil)
		}

		latency, ok := s.fastestPath(p, r, random)
		if ok && blocked {
			latency += network.retransmissionDelay(Link{}, sent, minDataRTO, random)
		}
		if ok && latency == 0 {
			return nil
		}
		if ok {
			return p.Sleep(ctx, latency)
		}
		if err := awaitChange(ctx, p, changed); err != nil {
			return err
		}
	}
}

// fastestPath returns the latency of a message, or false if a partition blocks it. Events come through all endpoints.
func (s *Store) fastestPath(p *Process, r memory.Request, random *rng.Source) (fastest time.Duration, found bool) {
	leader := StoreMember(s.LeadingMember())
	consider := func(nodes ...string) {
		if latency, ok := s.pathLatency(nodes, random); ok && (!found || latency < fastest) {
			fastest, found = latency, true
		}
	}

	switch {
	case r.Kind == memory.Event:
		for endpoint := range s.w.Config.StoreEndpoints {
			consider(leader, s.memberAt(p, endpoint), p.Name)
		}
	case r.Stage == memory.After:
		consider(leader, s.memberAt(p, r.Endpoint), p.Name)
	default:
		for machine := 1; machine <= StoreMembers; machine++ {
			if follower := StoreMember(machine); follower != leader {
				consider(p.Name, s.memberAt(p, r.Endpoint), leader, follower, leader)
			}
		}
	}
	return fastest, found
}

func (s *Store) pathLatency(nodes []string, random *rng.Source) (latency time.Duration, ok bool) {
	for i, to := range nodes[1:] {
		if !s.w.Network.reachable(nodes[i], to) {
			return 0, false
		}
		latency += s.w.Network.transitTime(NewLink(nodes[i], to), minDataRTO, random)
	}
	return latency, true
}

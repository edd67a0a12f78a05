package world

import (
	"slices"
	"sync"

	"stolon/internal/cluster"
)

// EventKind is the kind of an Event.
type EventKind string

// The transitions of the cluster, during which a fault does the most damage.
const (
	Elected            EventKind = "election"
	Fenced             EventKind = "fencing"
	Routed             EventKind = "routing"
	SyncListChanged    EventKind = "change of the synchronous standbys"
	InSyncChanged      EventKind = "change of the standbys in sync"
	SwitchoverStopping EventKind = "shutdown for a switchover"
	SwitchoverAdvanced EventKind = "switchover step" // to any other phase
)

// The other events.
const (
	MasterSuspected   EventKind = "suspicion"
	PromotionStarted  EventKind = "start of a promotion"
	DowntimeAnnounced EventKind = "announced downtime"
)

// An Event is a moment with which a fault can be synchronized.
type Event struct {
	Kind EventKind
	// Keeper is the master's keeper after a transition, the target of a switchover, or the keeper
	// that announces a downtime or promotes its instance.
	Keeper string
	// Previous is the master's keeper before a transition.
	Previous string
}

// IsTransition reports whether the event is a transition of the cluster.
func (e Event) IsTransition() bool { return e.Previous != "" }

// OfKind returns a filter for [Events.Next].
func OfKind(kind EventKind) func(Event) bool {
	return func(e Event) bool { return e.Kind == kind }
}

// Events delivers events to those who wait for them.
type Events struct {
	mu      sync.Mutex
	waiters []waiter
}

type waiter struct {
	filter func(Event) bool
	c      chan Event
}

// Next returns a channel that receives the next event that passes the filter, and no other.
func (e *Events) Next(filter func(Event) bool) <-chan Event {
	e.mu.Lock()
	defer e.mu.Unlock()

	c := make(chan Event, 1)
	e.waiters = append(e.waiters, waiter{filter, c})
	return c
}

func (e *Events) publish(event Event) {
	e.mu.Lock()
	defer e.mu.Unlock()

	e.waiters = slices.DeleteFunc(e.waiters, func(w waiter) bool {
		if !w.filter(event) {
			return false
		}
		w.c <- event
		return true
	})
}

// publishChange publishes the events that a transaction amounts to.
func (e *Events) publishChange(ch Change) {
	for _, info := range ch.Keepers {
		if info.Downtime != "" {
			e.publish(Event{Kind: DowntimeAnnounced, Keeper: info.UID})
		}
	}
	if ch.Before == nil {
		return
	}

	if s := ch.Switchover; s != nil {
		e.publishSwitchover(s, ch.Before)
	}
	if kind := transition(ch.Before, ch.After); kind != "" {
		e.publish(Event{
			Kind:     kind,
			Keeper:   ch.After.Master().Spec.KeeperUID,
			Previous: ch.Before.Master().Spec.KeeperUID,
		})
	}
}

func (e *Events) publishSwitchover(s *cluster.Switchover, cd *cluster.ClusterData) {
	master, target := cd.DBs[s.Master], cd.DBs[s.Target]
	if master == nil || target == nil {
		return
	}

	kind := SwitchoverAdvanced
	if s.Phase == cluster.Stopping {
		kind = SwitchoverStopping
	}
	e.publish(Event{Kind: kind, Keeper: target.Spec.KeeperUID, Previous: master.Spec.KeeperUID})
}

// transition classifies a change of the cluster data. It returns "" if that is no transition.
func transition(before, after *cluster.ClusterData) EventKind {
	previous, master := before.Master(), after.Master()
	if previous == nil || master == nil || after.Cluster.Status.Phase != cluster.Normal {
		return ""
	}

	route := after.Proxy.Spec.MasterDBUID
	rerouted := route != before.Proxy.Spec.MasterDBUID
	switch {
	case master.UID != previous.UID:
		return Elected
	case rerouted && route == "":
		return Fenced
	case rerouted:
		return Routed
	case !cluster.SameSet(master.Spec.SynchronousStandbys, previous.Spec.SynchronousStandbys):
		return SyncListChanged
	case !cluster.SameSet(master.Status.SynchronousStandbys, previous.Status.SynchronousStandbys):
		return InSyncChanged
	}
	return ""
}

// Package live does the I/O that package status leaves out. Load builds a status.Status from the store. Page serves
// it to browsers, together with the durations of the last changes of master.
package live

import (
	"context"
	"errors"
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/status"
	"stolon/internal/store"
)

// ErrNoCluster reports that the store has no cluster data.
var ErrNoCluster = errors.New(`there is no cluster yet; "stolonctl init" creates one`)

// Election reports which sentinel leads. *store.Client implements it.
type Election interface {
	// LeaderUID returns "" if no sentinel leads.
	LeaderUID(ctx context.Context) (string, error)
}

// LoadOptions are the fields of a status.Input that don't come from the store. See status.Input for their meaning.
type LoadOptions struct {
	ClusterName    string
	Now            time.Time
	SinceLastWrite time.Duration
	SinceHeartbeat map[status.Process]time.Duration
}

// WriteTimer measures the durations in LoadOptions for a caller that reads the store repeatedly. The zero value is
// ready for use.
type WriteTimer struct {
	newest     revisionTimer
	heartbeats map[status.Process]revisionTimer
}

// revisionTimer measures for how long a revision has been the same.
type revisionTimer struct {
	revision int64
	since    time.Time
	changed  bool // there was another revision before
}

func (t *revisionTimer) observe(revision int64) time.Duration {
	if t.since.IsZero() || revision != t.revision {
		*t = revisionTimer{revision: revision, since: time.Now(), changed: !t.since.IsZero()}
		return 0
	}
	return time.Since(t.since)
}

// Observe records a state of the store, and returns options that have only SinceLastWrite and SinceHeartbeat.
func (t *WriteTimer) Observe(state *store.State) LoadOptions {
	opts := LoadOptions{SinceLastWrite: t.newest.observe(state.Newest), SinceHeartbeat: map[status.Process]time.Duration{}}
	heartbeats := map[status.Process]revisionTimer{}
	observe := func(kind status.ProcessKind, revisions map[string]int64) {
		for uid, revision := range revisions {
			process := status.Process{Kind: kind, UID: uid}
			timer := t.heartbeats[process]
			opts.SinceHeartbeat[process] = timer.observe(revision)
			heartbeats[process] = timer
		}
	}

	revisions := state.InfoRevisions()
	observe(status.KindKeeper, revisions.Keepers)
	observe(status.KindProxy, revisions.Proxies)
	t.heartbeats = heartbeats
	return opts
}

// Confirms reports whether each heartbeat that seems late in the status was seen to be renewed, so that a clock is the
// cause.
func (t *WriteTimer) Confirms(st status.Status) bool {
	for _, process := range st.MayBeSilent {
		if !t.heartbeats[process].changed {
			return false
		}
	}
	return t.newest.changed || !st.MayLackWrites
}

// Snapshot is a cluster at one moment.
type Snapshot struct {
	State  *store.State
	Leader string // UID of the leading sentinel; "" if there is none
	// Invalid is not nil if a field of the cluster data is invalid. The status then has only that error and the problems
	// that are recorded in the store.
	Invalid *cluster.FieldError
	Status  status.Status
}

// Load asks for the leading sentinel, and builds the status for a state of the store.
//
// It fails with state.DataErr, with ErrNoCluster, if the cluster data is invalid as a whole, or if the
// store doesn't answer. The Snapshot then has only its State.
func Load(ctx context.Context, election Election, state *store.State, opts LoadOptions) (Snapshot, error) {
	s := Snapshot{State: state}
	switch {
	case state.DataErr != nil:
		return s, state.DataErr
	case state.Data == nil:
		return s, ErrNoCluster
	}
	if err := state.Data.Validate(); err != nil && !errors.As(err, &s.Invalid) {
		return s, invalidData(err)
	}

	var err error
	if s.Leader, err = election.LeaderUID(ctx); err != nil {
		return s, fmt.Errorf("cannot get the leading sentinel: %w", err)
	}

	in := status.Input{
		View:           state.View,
		ClusterName:    opts.ClusterName,
		Sentinels:      state.Sentinels,
		Leader:         s.Leader,
		StrayKeys:      state.Strays,
		History:        state.History(),
		Now:            opts.Now,
		SinceLastWrite: opts.SinceLastWrite,
		SinceHeartbeat: opts.SinceHeartbeat,
	}
	if s.Invalid != nil {
		s.Status = status.BuildInvalid(in, invalidData(s.Invalid).Error())
	} else {
		s.Status = status.Build(in)
	}
	return s, nil
}

func invalidData(err error) error {
	return fmt.Errorf("the cluster data can't be used: %w; %s", err, cluster.Repair(err))
}

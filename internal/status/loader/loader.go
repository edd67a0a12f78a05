// Package loader builds a status.Report from the store. It does the I/O that package status leaves out.
package loader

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

// Options are the parts of a status.Input that don't come from the store. They are described there.
type Options struct {
	ClusterName    string
	Now            time.Time
	StoreTimeout   time.Duration
	SinceLastWrite time.Duration
	SinceRecovery  time.Duration
}

// Snapshot is a cluster at one moment.
type Snapshot struct {
	State  *store.State
	Leader string // UID of the leading sentinel; "" if there is none
	// Invalid is not nil if a field of the cluster data is invalid. The report then only says so.
	Invalid *cluster.FieldError
	Report  status.Report
}

// Load asks for the leading sentinel, and builds the report for a state of the store.
//
// It fails with state.DataErr, with ErrNoCluster, if the cluster data is invalid as a whole, or if the
// store doesn't answer. The Snapshot then has only its State.
func Load(ctx context.Context, election Election, state *store.State, opts Options) (Snapshot, error) {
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
		Revisions:      Revisions(state),
		Now:            opts.Now,
		StoreTimeout:   opts.StoreTimeout,
		SinceLastWrite: opts.SinceLastWrite,
		SinceRecovery:  opts.SinceRecovery,
	}
	if s.Invalid != nil {
		s.Report = status.BuildInvalid(in, invalidData(s.Invalid).Error())
	} else {
		s.Report = status.Build(in)
	}
	return s, nil
}

func invalidData(err error) error {
	return fmt.Errorf("the cluster data can't be used: %w; %s", err, cluster.Repair(err))
}

// Revisions returns the revision at which each process last published its info.
func Revisions(state *store.State) map[status.Process]int64 {
	all := map[status.Process]int64{}
	add := func(kind status.ProcessKind, byUID map[string]int64) {
		for uid, revision := range byUID {
			all[status.Process{Kind: kind, UID: uid}] = revision
		}
	}

	revisions := state.InfoRevisions()
	add(status.KindKeeper, revisions.Keepers)
	add(status.KindSentinel, revisions.Sentinels)
	add(status.KindProxy, revisions.Proxies)
	return all
}

package sentinel

import (
	"context"
	"errors"
	"slices"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// reconcile observes the cluster and, on the leader, takes the next step.
//
// The watcher's copy of the store may be arbitrarily late. So it can only show that there is nothing to write, and each
// write is decided on a linearizable read (protocol.md C6). With forceRead the leader reads in any case, which it does
// once in each sleepInterval to learn whether the store still answers.
func (s *Sentinel) reconcile(ctx context.Context, forceRead bool) {
	cached := s.watcher.State()
	if cached == nil {
		return
	}
	s.eventLog.strayKeys(cached.Strays)

	// A copy that is older than the last read would show old heartbeats as new ones.
	stale := cached.Newest < s.newestRead
	if !s.session.leads() {
		if !stale {
			s.follow(ctx, cached)
		}
		return
	}
	if !forceRead && !stale && s.decideFromCache(cached) {
		return
	}

	switch err := s.readDecideWrite(ctx); {
	case err == nil:
		s.reconcileBackoff.Reset()
		s.checkStoreRecovered()
	case errors.Is(err, store.ErrConflict):
		// Another process has written, or this sentinel is no longer the leader.
		s.session.renewAt = s.opts.Clock()
		s.reconcileAt = s.opts.Clock()
	default:
		s.reconcileAt = s.opts.Clock().Add(s.reconcileBackoff.Next())
		s.eventLog.storeError("check the cluster", err)
	}
}

// follow is the reconciliation of a sentinel that doesn't lead. It writes nothing but the initial cluster data.
func (s *Sentinel) follow(ctx context.Context, cached *store.State) {
	createsCluster := !cached.HasData() && s.opts.InitialSpec != nil
	if createsCluster {
		if err := s.readDecideWrite(ctx); err != nil && !errors.Is(err, store.ErrConflict) {
			s.reconcileBackoff.Next() // this only records the failure, because the next interval is the retry
			s.eventLog.storeError("create the cluster data", err)
			return
		}
	} else if s.observe(cached, false) {
		s.superviseLeader(ctx, cached)
	}
	s.reconcileBackoff.Reset() // what failed while this sentinel led is not retried
}

// decideFromCache decides on the watcher's copy of the store. It reports whether the decision writes nothing, in which
// case no linearizable read is needed.
func (s *Sentinel) decideFromCache(cached *store.State) bool {
	if !s.observe(cached, false) {
		return false
	}

	d, _ := s.decide(cached, s.opts.Clock())
	if d.Data != nil {
		return false
	}
	s.recordWaiting(d)
	s.updateVerdicts(cached, s.opts.Clock(), false)
	return true
}

// readDecideWrite reads the store linearizably, decides, and writes the decision.
func (s *Sentinel) readDecideWrite(ctx context.Context) error {
	// The response may take long, and a heartbeat may have been written meanwhile. So timeouts are evaluated as of the
	// request, and observations are dated by the response. With a slow store, both make the sentinel wait longer, and
	// never shorter (protocol.md C2).
	sent := s.opts.Clock()
	st, usable, err := s.read(ctx)
	if err != nil {
		return err
	}

	if !st.HasData() {
		return s.createCluster(ctx, st)
	}
	if !usable || !s.session.leads() {
		return nil
	}

	d, in := s.decide(st, sent)
	if d.Data == nil {
		s.session.failedWrites = failedWrites{}
	}
	s.updateVerdicts(st, sent, d.Data != nil)
	if d.Data != nil {
		return s.commit(ctx, st, in, d)
	}

	s.recordWaiting(d)
	s.metrics.recordCheck(s.opts.Wall())
	s.saveReportedEvents(ctx, st)
	return nil
}

// read reads the store linearizably, and records the reports for failure detection. usable is false if the store has no
// usable cluster data.
func (s *Sentinel) read(ctx context.Context) (st *store.State, usable bool, err error) {
	sent := s.opts.Clock()
	st, err = s.opts.Store.State(ctx)
	if err != nil {
		return nil, false, err
	}

	s.newestRead = st.Newest
	usable = s.observe(st, true)
	// The latency is recorded after the observation. Otherwise the long call that ends an outage would raise the timeouts
	// first, and the outage would be taken for a slow store.
	s.evidence.RecordLatency(s.settings, sent, s.opts.Clock())
	return st, usable, nil
}

// observe records the reports in st for failure detection. It returns false if st has no usable cluster data.
func (s *Sentinel) observe(st *store.State, linearizable bool) bool {
	s.eventLog.unusableData(st.Unusable)
	if st.Unusable != nil || st.Data == nil {
		return false
	}

	for _, key := range cluster.SortedKeys(st.Undecodable) {
		s.log.Debug("ignoring an undecodable key", zap.String("key", key), zap.Error(st.Undecodable[key]))
	}
	// An empty store would now be a lost one, and a keeper with an empty disk could restore the old backup again.
	if s.opts.InitialSpec.ImportsData() && st.Data.Cluster.Status.Phase == cluster.Normal {
		s.opts.InitialSpec = nil
	}
	s.metrics.recordPaused(st.Pause != nil)
	s.clocks = s.clocks.observe(st, s.opts.Wall())
	s.evidence.Observe(st.View, s.opts.Clock(), linearizable)
	return true
}

// decide returns the next decision and its input, and updates s.switchingOver.
func (s *Sentinel) decide(st *store.State, now mono.Time) (plan.Decision, plan.Input) {
	in := s.input(st, now)
	s.eventLog.data = st.Data
	d := plan.Next(in, s.evidence).Validated()
	holdsClients := st.Switchover.HoldsClients() || d.Records.Switchover.HoldsClients()
	s.switchingOver.Store(s.session.leads() && holdsClients)
	return d, in
}

// input returns the argument of plan.Next for st.
func (s *Sentinel) input(st *store.State, now mono.Time) plan.Input {
	return plan.Input{
		View:         st.View,
		Now:          now,
		Wall:         s.opts.Wall(),
		StoreTimeout: s.opts.StoreTimeout,
		MaxDataSize:  s.opts.Store.MaxDataSize,
		NewLeader:    s.session.role == newLeader,
		NewUID:       s.opts.NewUID,
		Pick:         s.opts.Pick,
	}
}

// commit writes a decision that is based on st, and reports its events once they are true.
func (s *Sentinel) commit(ctx context.Context, st *store.State, in plan.Input, d plan.Decision) error {
	history := s.nextHistory(st, d.Events, in.Wall)
	decision := store.Decision{Data: d.Data, Records: d.Records, History: history}

	sent := s.opts.Clock()
	err := s.session.candidate.Commit(ctx, st, decision)
	if err != nil {
		s.eventLog.commitFailed(d.Waiting)
		s.recordFailedWrite(st, err)
		return err
	}

	committed := s.opts.Clock()
	s.session.role = leader
	s.session.failedWrites = failedWrites{}
	s.eventLog.events(d.Events)
	publishMasterChanges(s.opts.Store, d.Data, d.Events)
	s.metrics.recordMasterChange(history, in.Wall)
	s.metrics.recordCheck(s.opts.Wall())
	s.logElectionInput(in, d) // before the latency of this write changes the evidence
	s.evidence.RecordLatency(s.settings, sent, committed)
	s.recordWaiting(d)
	s.reconcileAt = s.opts.Clock() // the next step may be possible at once
	return nil
}

// recordWaiting reports what a decision is waiting for, and schedules the reconciliation that it asks for.
func (s *Sentinel) recordWaiting(d plan.Decision) {
	s.eventLog.waiting(d.Waiting)
	s.publishProblems(d.Waiting)
	if d.Wake != 0 {
		s.reconcileAt = min(s.reconcileAt, d.Wake)
	}
}

// publishProblems makes the problems among the events those that "stolonctl status" shows.
func (s *Sentinel) publishProblems(events []event.Event) {
	if problems := event.Problems(events); !slices.EqualFunc(problems, s.problems, event.Problem.Equal) {
		s.problems = problems
		s.heartbeat.dueAt = s.opts.Clock()
	}
}

// createCluster writes the cluster data of the initial spec, if there is one.
func (s *Sentinel) createCluster(ctx context.Context, st *store.State) error {
	if s.opts.InitialSpec == nil {
		s.eventLog.waiting([]event.Event{{
			Level:   event.Info,
			Message: "no cluster data available, waiting for it to appear", // as in 0.17
			Remedy: []event.Action{
				{Do: "restore a copy, if the store has lost the cluster", Command: event.RestoreCommand},
				{Do: "create a cluster", Command: "stolonctl init"},
			},
		}})
		return nil
	}

	spec, notices := s.opts.InitialSpec.WithInitialDefaults(len(st.Legacy()) > 0)
	if err := spec.CheckSize(spec.Instances(len(st.Keepers)), s.opts.Store.MaxDataSize); err != nil {
		s.eventLog.waiting([]event.Event{{
			Level:   event.Error,
			Message: "no cluster is created, because the initial cluster spec is too large",
			Why:     err.Error(),
			Remedy:  []event.Action{{Do: "correct the file, and restart this sentinel"}},
		}})
		return nil
	}

	cd := cluster.New(s.opts.NewUID(), spec, s.opts.Wall())
	cd.Cluster.Status.AutomaticMinimum = s.opts.InitialSpec.LeavesMinimumOpen(len(st.Legacy()) > 0)
	if _, err := s.opts.Store.PutClusterData(ctx, cd, st.DataRevision); err != nil {
		return err
	}
	s.log.Info("cluster data created from the initial cluster spec", zap.String("cluster", cd.Cluster.UID))
	for _, notice := range notices {
		s.log.Info("the initial cluster spec omits a setting", zap.String("effect", notice))
	}
	return nil
}

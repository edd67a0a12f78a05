// Package sentinel is the sentinel's main loop. It campaigns for leadership and records when each
// process last reported. While it leads, it calls sentinel/plan and writes the decisions to the
// store.
//
// One goroutine does everything, so nothing continues if a step hangs: the loop that decides also
// renews the lease, and a leader that is stuck for longer than its lease loses the lead
// (doc/protocol.md S1).
package sentinel

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/lifeline"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

const (
	// gatherPause is how long changes are collected before the next decision.
	gatherPause = 5 * time.Millisecond
	// shutDownTimeout limits giving up the lead at the end of Run.
	shutDownTimeout = 2 * time.Second
)

// Sentinel is a sentinel process.
type Sentinel struct {
	opts Options
	log  *zap.Logger

	mirror         store.Mirror
	newestRevision int64 // revision of the newest key in the last read
	changes        <-chan store.Change
	mem            plan.Memory

	// Durations are measured per kind of call, because writes, reads and renewals differ.
	reads, writes store.Retrier

	candidacy    store.Candidacy
	leading      bool
	newLeader    bool      // it has written nothing since it became the leader
	leadingSince time.Time // by opts.Wall; zero if it doesn't lead
	info         store.InfoLease
	published    published
	lifelines    *lifeline.Holder  // of the proxies, the other sentinels, and the containers of keepers
	containers   map[string]string // the keepers of the containers, by the uid of their lifeline
	// unreachable has the processes without a lifeline, or with one that can't be reached.
	unreachable []string

	settingsCache  cluster.Settings // decoded from settingsSource
	settingsSource []byte           // the stored cluster data; nil if none was decoded yet

	// When each is due next, by opts.Clock.
	renewAt, heartbeatAt, passAt time.Duration
	renewedAt                    time.Duration // when the last successful renewal was sent
	proveAt                      time.Duration // no write just to test the store before this

	// One retry per kind of call, because reads may succeed while writes fail.
	renewing, beating, passing, pinging retry

	lastWaiting map[string]*log.Throttle // what the last pass was waiting for
	problems    []event.Problem          // the part of it that an operator must fix
	storeDown   *log.Throttle            // nil while the store answers
	badData     log.Condition
	strays      log.Condition
	metrics     metrics
	recordings  []*plan.Recording // waiting to be stored
}

// New returns a Sentinel, or an error if the options are incomplete.
func New(o Options) (*Sentinel, error) {
	switch {
	case o.UID == "":
		return nil, errors.New("sentinel: no UID")
	case o.Store == nil || o.Clock == nil || o.Wall == nil || o.NewUID == nil || o.Pick == nil || o.Log == nil:
		return nil, errors.New("sentinel: Store, Clock, Wall, NewUID, Pick and Log are required")
	case o.StoreTimeout <= 0:
		return nil, errors.New("sentinel: StoreTimeout must be positive")
	}
	if o.Dial == nil {
		o.Dial = lifeline.Dial
	}
	s := &Sentinel{opts: o, log: o.Log, lifelines: lifeline.NewHolder(o.Dial, o.Log)}
	s.reads.Timeout, s.writes.Timeout = o.StoreTimeout, o.StoreTimeout
	if err := s.metrics.register(o.Metrics); err != nil {
		return nil, fmt.Errorf("sentinel: metrics: %w", err)
	}
	return s, nil
}

// Run campaigns and, while leading, moves the cluster towards its spec. When ctx ends, it gives
// up the lead and returns nil.
func (s *Sentinel) Run(ctx context.Context) error {
	s.log.Info("sentinel uid", zap.String("uid", s.opts.UID))
	s.changes = s.opts.Store.Watch(ctx, s.opts.Store.Base())
	defer s.lifelines.Close()
	defer s.shutDown()
	timer := time.NewTimer(0)
	defer timer.Stop()
	loop := s.opts.Health.Loop("watch and decide")
	defer loop.Suspend()
	for {
		var elected <-chan struct{}
		if s.candidacy != nil && !s.leading {
			elected = s.candidacy.Elected()
		}
		select {
		case <-ctx.Done():
			return nil
		case ch, ok := <-s.changes:
			if !ok {
				return nil
			}
			s.take(ch)
		case <-elected:
		case n := <-s.lifelines.Events():
			s.noteLifeline(ctx, n)
		case <-timer.C:
		}
		s.takePending()
		s.doWhatIsDue(ctx)
		pause := max(0, min(s.renewAt, s.heartbeatAt, s.passAt, s.writeDue())-s.opts.Clock())
		loop.Beat(pause + 4*s.opts.StoreTimeout) // a step renews, publishes, reads and writes
		s.opts.Health.SetWaiting(s.whyNotReady())
		timer.Reset(pause)
	}
}

// takePending processes everything else that has arrived, so that the order of events that arrive
// together doesn't matter.
func (s *Sentinel) takePending() {
	for {
		select {
		case ch, ok := <-s.changes:
			if !ok {
				return
			}
			s.take(ch)
		default:
			return
		}
	}
}

func (s *Sentinel) take(ch store.Change) {
	if ch.Reset {
		s.newestRevision = 0 // everything was read again, perhaps from a store that was restored
	}
	s.mirror.Apply(ch)
	s.passAt = min(s.passAt, s.opts.Clock()+gatherPause)
}

// doWhatIsDue runs each task that is due.
func (s *Sentinel) doWhatIsDue(ctx context.Context) {
	if s.opts.Clock() >= s.renewAt {
		s.campaignOrRenew(ctx)
	}
	s.noteElected()
	fresh := false
	if now := s.opts.Clock(); now >= s.heartbeatAt || now >= s.writeDue() {
		fresh = true
		s.publishHeartbeat(ctx)
	}
	if now := s.opts.Clock(); fresh || now >= s.passAt {
		// Even if the pass asks for no other time, look again after the interval.
		interval := s.settings().SleepInterval.Duration
		s.passAt = now + interval
		// A shorter interval counts from now. Otherwise the pause would look like an outage of
		// the store.
		s.heartbeatAt = min(s.heartbeatAt, now+interval)
		s.runPass(ctx, fresh)
	}
}

// write commits a decision. If the call hangs, it is abandoned, and the next read shows whether
// the write has happened (doc/protocol.md C7).
func (s *Sentinel) write(ctx context.Context, do func(context.Context) error) error {
	return s.writes.DoOnce(ctx, s.interval(), do)
}

// interval returns how long one step of the loop may take. If a store call hangs for longer, the
// lease or a heartbeat would be late.
func (s *Sentinel) interval() time.Duration {
	return min(s.settings().SleepInterval.Duration, cluster.LeaderSessionTTL/3)
}

// campaignOrRenew enters the leader election, or renews the lease.
func (s *Sentinel) campaignOrRenew(ctx context.Context) {
	s.renewAt = s.opts.Clock() + cluster.LeaderSessionTTL/3
	if s.candidacy == nil {
		// The candidacy lasts as long as Run; only entering the election has a time limit.
		c, err := s.campaign(ctx)
		if err != nil {
			s.logStoreError("campaign for leadership", err)
			s.renewAt = s.opts.Clock() + s.renewing.nextPause()
			return
		}
		s.renewing.succeeded()
		s.renewedAt = s.opts.Clock()
		s.log.Info("Trying to acquire sentinels leadership")
		s.candidacy = c
		return
	}
	sent := s.opts.Clock()
	err := s.reads.Do(ctx, s.interval(), s.candidacy.Lease().Renew)
	s.noteCallTime(sent)
	switch {
	case errors.Is(err, store.ErrLeaseLost):
		if s.leading {
			s.log.Warn("sentinel leadership lost")
			s.metrics.lost()
		}
		s.candidacy, s.leading, s.leadingSince, s.problems = nil, false, time.Time{}, nil
		s.renewAt = s.opts.Clock()
	case err != nil:
		s.logStoreError("renew the session", err)
		s.renewAt = s.opts.Clock() + s.renewing.nextPause()
		if s.opts.Clock() > s.renewedAt+cluster.LeaderSessionTTL {
			s.metrics.isLeader.Set(0) // another sentinel may lead by now
		}
	default:
		s.renewing.succeeded()
		s.renewedAt = sent
		if s.leading {
			s.metrics.isLeader.Set(1)
		}
	}
}

func (s *Sentinel) campaign(ctx context.Context) (store.Candidacy, error) {
	return s.opts.Store.Campaign(ctx, s.opts.Store.ElectionKey(), s.opts.UID, cluster.LeaderSessionTTL)
}

func (s *Sentinel) noteElected() {
	if s.candidacy == nil || s.leading {
		return
	}
	select {
	case <-s.candidacy.Elected():
		s.leading, s.newLeader, s.leadingSince = true, true, cluster.Published(s.opts.Wall())
		s.metrics.elected()
		s.log.Info("sentinel leadership acquired")
		s.passAt = s.opts.Clock()
	default:
	}
}

// publishHeartbeat publishes the sentinel's info. This is a quorum request, so its success also
// shows that the store works. A leader reads the store in each pass anyway, so it publishes only
// if there is news, or if no process has written to the store lately.
func (s *Sentinel) publishHeartbeat(ctx context.Context) {
	set := s.settings()
	s.heartbeatAt = s.opts.Clock() + set.SleepInterval.Duration
	sent := s.opts.Clock()
	written := false
	err := s.writes.Do(ctx, s.interval(), func(ctx context.Context) (err error) {
		written, err = s.publish(ctx)
		return err
	})
	s.noteCallTime(sent)
	if err != nil {
		s.logStoreError("publish sentinel info", err)
		s.proveAt = s.opts.Clock() + s.beating.nextPause()
		s.heartbeatAt = min(s.heartbeatAt, s.proveAt)
		return
	}
	s.beating.succeeded()
	if written {
		s.pinging.succeeded() // the store accepts writes, so a ping would succeed too
		s.logStoreRecovery()
		s.mem = plan.WriteSucceeded(s.mem, set, sent)
	}
}

func (s *Sentinel) publish(ctx context.Context) (written bool, err error) {
	ttl := max(2*s.settings().SleepInterval.Duration, store.MinTTL)
	lease, err := s.info.RenewIfOld(ctx, s.opts.Store, ttl, s.opts.Clock())
	if err != nil {
		return false, err
	}
	key := s.opts.Store.SentinelKey(s.opts.UID)
	kv, there := s.mirror.Get(key)
	unheld := s.unheldLifelines()
	hasNews := s.leadingSince != s.published.leadingSince || !slices.EqualFunc(s.problems, s.published.problems, event.Problem.Equal) || !slices.Equal(unheld, s.published.unheld)
	upToDate := there && kv.Revision == s.published.revision && lease == s.published.lease && !hasNews
	writeFailed := s.beating.failing() || s.pinging.failing() // only a write shows that the store has recovered
	if s.leading && s.opts.Clock() < s.writeDue() && upToDate && !writeFailed {
		return false, nil
	}
	info := cluster.SentinelInfo{UID: s.opts.UID, InfoUID: s.opts.NewUID(), Published: cluster.Published(s.opts.Wall()), LeadingSince: s.leadingSince, Problems: s.problems, Features: cluster.Features{cluster.Pausing, cluster.Copying, cluster.Scheduling}, Lifeline: s.opts.Lifeline, UnheldLifelines: unheld, Program: s.opts.Program}
	revision, err := s.opts.Store.Commit(ctx, nil, []store.Op{{Key: key, Value: store.Encode(info), Lease: lease}})
	if errors.Is(err, store.ErrLeaseLost) {
		s.info.Lost()
	}
	if err != nil {
		return false, err
	}
	s.published = published{revision: revision, lease: lease, leadingSince: s.leadingSince, problems: s.problems, unheld: unheld}
	return true, nil
}

// writeDue returns when the info must be written even if it is unchanged. Sentinels that don't
// lead write it every time.
func (s *Sentinel) writeDue() time.Duration {
	if !s.leading {
		return s.heartbeatAt
	}
	return max(s.mem.WriteDue(s.settings()), s.proveAt)
}

// published is the content of the last written info.
type published struct {
	revision     int64
	lease        store.Lease
	leadingSince time.Time
	problems     []event.Problem
	unheld       []string
}

// runPass looks at the cluster and, while leading, takes the next step. The mirror of the watch
// is only a reason to look: each write is decided on a linearizable read.
func (s *Sentinel) runPass(ctx context.Context, fresh bool) {
	if !s.mirror.Synced() {
		return
	}
	st := s.opts.Store.Decode(s.mirror.Snapshot())
	s.updateLifelines(st)
	s.logStrayKeys(st.Strays)
	// A watch that is behind the last read would show old signs of life as new ones.
	behind := st.Newest < s.newestRevision
	if !s.leading {
		if !behind {
			s.observeOnly(ctx, st)
		}
		return
	}
	if !fresh && !behind {
		now := s.opts.Clock()
		view, ok := s.usableView(st)
		if ok {
			s.mem = plan.Observe(s.mem, view, now, false)
			d, _ := s.next(view, now, 0)
			if d.Data == nil {
				s.recordIdle(d)
				s.runProbe(ctx, d.Probe, st.DataRevision)
				return
			}
		}
	}
	switch err := s.readDecideWrite(ctx); {
	case err == nil:
		s.passing.succeeded()
		s.logStoreRecovery()
	case errors.Is(err, store.ErrConflict):
		// Another process has written, or this sentinel is no longer the leader.
		s.renewAt, s.passAt = s.opts.Clock(), s.opts.Clock()
	default:
		s.passAt = s.opts.Clock() + s.passing.nextPause()
		s.logStoreError("check the cluster", err)
	}
}

// observeOnly updates the memory of a sentinel that doesn't lead.
func (s *Sentinel) observeOnly(ctx context.Context, st *store.State) {
	if st.Data == nil && st.DataErr == nil && s.opts.InitialSpec != nil {
		if err := s.readDecideWrite(ctx); err != nil && !errors.Is(err, store.ErrConflict) {
			s.passing.nextPause() // records the failure; the next pass is the retry
			s.logStoreError("create the cluster data", err)
			return
		}
		s.passing.succeeded()
		return
	}
	s.passing.succeeded() // a pass that failed while this sentinel led is not repeated
	if view, ok := s.usableView(st); ok {
		s.mem = plan.Observe(s.mem, view, s.opts.Clock(), false)
	}
}

// readDecideWrite reads the store, decides, and writes the decision.
func (s *Sentinel) readDecideWrite(ctx context.Context) error {
	// Time limits are judged as of when the read was sent, and observations count as of when the
	// answer came. With a slow answer, both err on the safe side.
	sent := s.opts.Clock()
	var st *store.State
	err := s.reads.Do(ctx, s.interval(), func(ctx context.Context) (err error) {
		st, err = s.opts.Store.State(ctx)
		return err
	})
	took := s.noteCallTime(sent)
	if err != nil {
		return err
	}
	s.newestRevision = st.Newest
	if st.Data == nil && st.DataErr == nil {
		return s.createCluster(ctx, st)
	}
	view, ok := s.usableView(st)
	if !ok {
		return nil
	}
	s.mem = plan.Observe(s.mem, view, s.opts.Clock(), true)
	if !s.leading {
		return nil
	}
	d, recording := s.next(view, sent, took)
	if d.Data == nil {
		s.recordIdle(d)
		s.metrics.checked(s.opts.Wall())
		s.saveRecordings(ctx, st)
		if d.Probe == nil {
			s.saveKeeperEvents(ctx, st)
		}
		s.runProbe(ctx, d.Probe, st.DataRevision)
		return nil
	}
	err = s.write(ctx, func(ctx context.Context) error {
		_, err := s.opts.Store.PutClusterData(ctx, d.Data, st.DataRevision, []store.Condition{s.candidacy.Leading()}, append(s.extOps(d.Ext), s.historyOps(st, recording.Input.Wall, d.Events)...)...)
		return err
	})
	if err != nil {
		s.logWritesRefused(d.Waiting)
		return err
	}
	s.newLeader = false
	if d.Death {
		s.mem = plan.DeathRecorded(s.mem)
	}
	s.logEvents(d.Events)
	recordMasterChanges(s.opts.Store.Backend, d.Data, d.Events)
	s.metrics.note(d.Events, s.opts.Clock())
	s.keepRecording(recording, d.Events)
	s.recordIdle(d)
	s.metrics.checked(s.opts.Wall())
	s.passAt = s.opts.Clock() // the next step may be possible at once
	return nil
}

// createCluster creates the cluster of the initial spec.
func (s *Sentinel) createCluster(ctx context.Context, st *store.State) error {
	if s.opts.InitialSpec == nil {
		s.logWaiting([]event.Event{{Code: event.NoClusterData, Remedy: []event.Action{{Do: "create a cluster", Command: "stolonctl init"}}}})
		return nil
	}
	cd := cluster.New(s.opts.NewUID(), s.opts.InitialSpec, s.opts.Wall())
	err := s.write(ctx, func(ctx context.Context) error {
		_, err := s.opts.Store.PutClusterData(ctx, cd, st.DataRevision, nil)
		return err
	})
	if err != nil {
		return err
	}
	s.log.Info("cluster data created from the initial cluster spec", zap.String("cluster", cd.Cluster.UID))
	return nil
}

func (s *Sentinel) extOps(writes []plan.ExtWrite) []store.Op {
	var ops []store.Op
	for _, w := range writes {
		if op, ok := operationWrite(s.opts.Store, w); ok {
			ops = append(ops, op)
			continue
		}
		op := store.Op{Key: s.opts.Store.ExtKey(w.Name), Delete: w.Value == nil}
		if w.Value != nil {
			op.Value = store.Encode(w.Value)
			if w.Name == cluster.ExtSwitchover {
				op.Lease = s.candidacy.Lease() // the key must not outlive this leader
			}
		}
		ops = append(ops, op)
	}
	return ops
}

func (s *Sentinel) next(v plan.View, now, took time.Duration) (plan.Decision, *plan.Recording) {
	d, recording := plan.NextRecorded(plan.Input{
		View:         v,
		Moment:       plan.Moment{Now: now, Wall: s.opts.Wall()},
		StoreTimeout: s.opts.StoreTimeout,
		NewLeader:    s.newLeader,
		ReadTook:     took,
		NewUID:       s.opts.NewUID,
		Pick:         s.opts.Pick,
	}, s.mem)
	return d.Usable(), recording
}

// usableView returns the input of decide. It reports false, and logs the reason once, if the
// cluster data is invalid.
func (s *Sentinel) usableView(st *store.State) (plan.View, bool) {
	if err := st.Unusable; err != nil {
		if s.badData.Due(err.Error(), mono.Time(s.opts.Clock())) {
			s.log.Error("cluster data can't be used, doing nothing", zap.Error(err), zap.String("repair", cluster.Repair(err)))
		}
		return plan.View{}, false
	}
	s.badData.Due("", mono.Time(s.opts.Clock()))
	if st.Data == nil {
		return plan.View{}, false
	}
	for _, key := range cluster.SortedKeys(st.Undecodable) {
		s.log.Debug("key can't be read, taken as absent", zap.String("key", key), zap.Error(st.Undecodable[key]))
	}
	v := View(st)
	s.metrics.pausedIs(v.Pause != nil)
	return v, true
}

// settings returns the cluster's settings as last read.
func (s *Sentinel) settings() cluster.Settings {
	kv, ok := s.mirror.Get(s.opts.Store.ClusterDataKey())
	if ok && bytes.Equal(kv.Value, s.settingsSource) {
		return s.settingsCache
	}
	if ok {
		if cd, err := s.opts.Store.Usable(kv.Value); err == nil && cd != nil {
			s.settingsCache, s.settingsSource = cd.Cluster.Spec.Settings(), kv.Value
			return s.settingsCache
		}
	}
	return (*cluster.Spec)(nil).Settings()
}

// shutDown gives up the lead and removes the info, so that no process waits until they expire.
func (s *Sentinel) shutDown() {
	ctx, cancel := context.WithTimeout(context.Background(), shutDownTimeout)
	defer cancel()
	if s.candidacy != nil {
		if err := s.candidacy.Resign(ctx); err != nil {
			s.log.Warn("could not give up leadership, it ends with its session", zap.Error(err))
		}
	}
	if err := s.info.Revoke(ctx); err != nil {
		s.log.Debug("could not withdraw the sentinel info, it expires", zap.Error(err))
	}
}

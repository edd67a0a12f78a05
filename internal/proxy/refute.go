package proxy

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/peer"
	"stolon/internal/postgresql/pgwire"
	"stolon/internal/proxy/relay"
	"stolon/internal/store"
)

const (
	// refutationInterval separates the attempts to reach a suspected master.
	refutationInterval = 250 * time.Millisecond
	// refutationTimeout bounds one attempt. A probe takes two round trips, which may take a second each.
	refutationTimeout = 5 * time.Second
	// reprobeInterval separates the probes of one attempt. A new connection notices the end of an outage earlier than
	// TCP's retransmissions do.
	reprobeInterval = time.Second
	// trafficPollInterval is how soon data on a session is noticed.
	trafficPollInterval = cluster.MinSuspicionGap * 2 / 5
)

// refuter deletes the suspicions against a master that answers the proxy (protocol.md D3).
//
// It sends the prober's probe on a schedule of its own. An answer counts only if the probe was sent after the suspicion
// was seen, and must arrive before the keeper writes its third suspicion. So the refuter's probes overlap and time out
// early, whereas the prober waits failInterval for one answer before it reports a failure.
type refuter struct {
	view         func() routeView
	prober       *prober
	lastAnswered func() mono.Time // see relay.Relay.LastAnswered
	stats        func() relay.Stats
	dialPeer     peer.DialFunc
	store        *store.Client
	clock        mono.Clock
	log          *zap.Logger
	due          mono.Signal // wakes run; notified when the suspicions or the cluster data have changed
	probedAt     mono.Time   // when run last sent a probe

	mu         sync.Mutex // guards the fields below; the clock is not read while it is held
	suspicions store.Suspicions
	seenAt     mono.Time // when the suspicions were read
}

// refutation is what the proxy may do if the master answers.
type refutation struct {
	master  server
	keepers []string  // the keepers whose suspicions concern the master
	seenAt  mono.Time // when those suspicions were read
	// delay precedes the probe of a reserve prober, and is 0 for other proxies. Most suspicions are refuted meanwhile.
	delay time.Duration
	// spacing separates the first probe from the last one about earlier suspicions. A probe costs the master a fork even
	// if it is abandoned, and many keepers that suspect a slow master would otherwise keep it overloaded.
	spacing time.Duration
}

// watch records the suspicions in the store, and has the master probed after each change, until ctx ends.
func (r *refuter) watch(ctx context.Context) {
	for suspicions := range r.store.WatchSuspicions(ctx) {
		now := r.clock()
		r.mu.Lock()
		r.suspicions = suspicions
		r.seenAt = now
		r.mu.Unlock()

		// An election also ends the suspicions. A probe at that time would slow down the promotion.
		view := r.view()
		isFenced := view.data != nil && view.routedDB == ""
		if !view.turn.isReserve() && (!isFenced || len(r.pending(view).keepers) > 0) {
			r.prober.due.Notify()
		}
		r.due.Notify()
	}
}

// run refutes suspicions until ctx ends.
func (r *refuter) run(ctx context.Context) {
	var failing log.Throttle
	for r.due.Wait(ctx, time.Hour, nil) {
		pending := r.pending(r.view())
		if len(pending.keepers) == 0 {
			continue
		}

		if r.masterAnswers(ctx, pending) {
			err := r.store.RefuteSuspicions(ctx, pending.keepers...)
			if err == nil {
				continue // the watch reports the deletion, and any further suspicion
			}
			if ctx.Err() == nil && failing.Due(r.clock()) {
				r.log.Warn("cannot refute a suspicion against the master", zap.Error(err))
			}
			mono.Sleep(ctx, refutationInterval)
		}
		r.due.Notify()
	}
}

// pending returns the refutation of the suspicions against the view's master, or the zero value if there are none.
func (r *refuter) pending(view routeView) refutation {
	r.mu.Lock()
	defer r.mu.Unlock()

	var keepers []string
	allSilent := true
	for _, uid := range cluster.SortedKeys(r.suspicions) {
		if s := r.suspicions[uid].Value; s.Concerns(view.data) {
			keepers = append(keepers, uid)
			allSilent = allSilent && s.Cause == cluster.CauseSilent
		}
	}
	if len(keepers) == 0 {
		return refutation{}
	}

	// Each proxy has its turn in the first half of the time until the suspicion is confirmed (protocol.md D2).
	period := cluster.MinSuspicionGap
	if allSilent {
		period = view.data.Cluster.Spec.Settings().EffectiveSilenceTimeout() / 2
	}
	return refutation{
		master: view.electedMaster(), keepers: keepers, seenAt: r.seenAt,
		delay: view.turn.within(period), spacing: period / 2,
	}
}

// masterAnswers reports whether the master responds to a probe, or to data that a client has sent since the
// suspicions were seen. If the master doesn't and is still suspected, the call takes at least refutationInterval. Other
// data from the master proves nothing, because sockets buffer megabytes for a slow client.
func (r *refuter) masterAnswers(ctx context.Context, pending refutation) bool {
	master, start := pending.master, r.clock()
	delay := max(pending.delay, r.probedAt.Add(pending.spacing).Sub(start))
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithTimeout(ctx, delay+refutationTimeout)
	defer cancel()

	results := make(chan error)
	probe := func() {
		select {
		case results <- r.probeMaster(ctx, master):
		case <-ctx.Done():
		}
	}
	pollInterval := trafficPollInterval
	if pending.delay > 0 && r.stats().Sessions == 0 {
		pollInterval = reprobeInterval
	}
	poll, nextProbe := time.NewTicker(pollInterval), time.NewTimer(delay)
	defer poll.Stop()
	defer nextProbe.Stop()

	for probed := false; !probed || r.clock.Since(start) < refutationInterval; {
		select {
		case <-ctx.Done():
			return false
		case err := <-results:
			if err == nil || errors.Is(err, pgwire.ErrNotAccepting) {
				return true
			}
			probed = true
		case <-nextProbe.C:
			if r.pending(r.view()).master != master {
				return false
			}
			r.probedAt = r.clock()
			probes.Go(probe)
			if pending.delay == 0 { // overlapping probes of all proxies would overload a master that is only slow
				nextProbe.Reset(reprobeInterval)
			}
		case <-poll.C:
			view := r.view()
			if r.pending(view).master != master {
				return false
			}
			if view.target == master.address && r.lastAnswered() > pending.seenAt {
				return true
			}
		}
	}
	return false
}

// probeMaster is like prober.probe, but also recognizes a master that admits no users: its keeper's peer port is at the
// same IP address.
func (r *refuter) probeMaster(ctx context.Context, master server) error {
	master, err := r.prober.probe(ctx, master)
	if !errors.Is(err, pgwire.ErrAmbiguous) || master.keeper.IsZero() {
		return err
	}
	conn, err := r.dialPeer(ctx, master.keeperAtSameIP())
	if err != nil {
		return err
	}
	return conn.Close()
}

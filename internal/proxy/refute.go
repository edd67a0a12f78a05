package proxy

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql/pgwire"
)

const (
	// refutationInterval separates the attempts to reach a suspected master.
	refutationInterval = 250 * time.Millisecond
	// refutationTimeout bounds one attempt. A probe takes two round trips, which may take a second each.
	refutationTimeout = 5 * time.Second
	// reprobeInterval separates the probes of one attempt. A new connection notices the end of an outage earlier than
	// TCP's retransmissions do.
	reprobeInterval = time.Second
	// trafficPollInterval is how soon data on a session is noticed. It is below the shortest gap between
	// two suspicions.
	trafficPollInterval = 20 * time.Millisecond
)

// watchSuspicions records the suspicions in the store, until ctx ends.
func (p *Proxy) watchSuspicions(ctx context.Context) {
	for suspicions := range p.opts.Store.WatchSuspicions(ctx) {
		p.locked(func() {
			p.suspicions = suspicions
			p.suspicionsAt = p.opts.Clock()
			// An election ends the suspicions too. Probes would then slow down the promotion.
			isFenced := p.applied.data != nil && p.route().DB == ""
			if _, keepers := p.refutable(); len(keepers) > 0 || !isFenced {
				p.probeDue.Notify()
			}
		})
		p.refutationDue.Notify()
	}
}

// refuteSuspicions deletes the suspicions against a master that answers after the proxy has seen them,
// until ctx ends (protocol.md D3).
func (p *Proxy) refuteSuspicions(ctx context.Context) {
	var failing log.Throttle
	for p.refutationDue.Wait(ctx, time.Hour, nil) {
		var master server
		var keepers []string
		var seen mono.Time
		p.locked(func() {
			master, keepers = p.refutable()
			seen = p.suspicionsAt
		})
		if len(keepers) == 0 {
			continue
		}

		if p.masterAnswers(ctx, master, seen) {
			err := p.opts.Store.RefuteSuspicions(ctx, keepers...)
			if err == nil {
				continue // the watch reports what follows
			}
			if ctx.Err() == nil && failing.Due(p.opts.Clock()) {
				p.log.Warn("cannot refute a suspicion against the master", zap.Error(err))
			}
			mono.Sleep(ctx, refutationInterval)
		}
		p.refutationDue.Notify()
	}
}

// refutable returns the master and the keepers whose suspicions the proxy refutes if it reaches it.
// The caller holds mu.
func (p *Proxy) refutable() (master server, keepers []string) {
	cd := p.applied.data
	for _, uid := range cluster.SortedKeys(p.suspicions) {
		if p.suspicions[uid].Value.Concerns(cd) {
			keepers = append(keepers, uid)
		}
	}
	if len(keepers) == 0 {
		return server{}, nil
	}
	return p.electedMaster(), keepers
}

// electedMaster returns the master of the applied cluster data, or the zero value until the cluster is initialized. Its
// address has a name if it is not resolved, as while the proxies are fenced. The caller holds mu.
func (p *Proxy) electedMaster() server {
	cd := p.applied.data
	if cd == nil || cd.Master() == nil || cd.Cluster.Status.Phase == cluster.Initializing {
		return server{}
	}

	db := cd.Master()
	master := server{db: db.UID, address: net.JoinHostPort(db.Status.ListenAddress, db.Status.Port)}
	if keeper := cd.Keepers[db.Spec.KeeperUID]; keeper != nil {
		master.keeper = keeper.Status.Peer
	}
	if p.route().DB == db.UID && p.resolver.address != "" {
		master.address = p.resolver.address
	}
	return master
}

// masterAnswers reports whether the master responds to a probe, or to data that a client has sent after
// seen. Otherwise it takes at least refutationInterval. Other data from the master proves nothing: sockets
// buffer megabytes for a slow client.
func (p *Proxy) masterAnswers(ctx context.Context, master server, seen mono.Time) bool {
	start := p.opts.Clock()
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithTimeout(ctx, refutationTimeout)
	defer cancel()

	results := make(chan error)
	probe := func() {
		select {
		case results <- p.probeMaster(ctx, master):
		case <-ctx.Done():
		}
	}
	probes.Go(probe)
	poll, reprobe := time.NewTicker(trafficPollInterval), time.NewTicker(reprobeInterval)
	defer poll.Stop()
	defer reprobe.Stop()

	for probed := false; !probed || p.opts.Clock.Since(start) < refutationInterval; {
		select {
		case <-ctx.Done():
			return false
		case err := <-results:
			if err == nil || errors.Is(err, pgwire.ErrNotAccepting) {
				return true
			}
			probed = true
		case <-reprobe.C:
			if !p.isRefutable(master) {
				return false
			}
			probes.Go(probe)
		case <-poll.C:
			if p.relay.Target() == master.address && p.relay.LastAnswered() > seen {
				return true
			}
		}
	}
	return false
}

// isRefutable reports whether there still is a suspicion to refute against that master.
func (p *Proxy) isRefutable(master server) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	current, _ := p.refutable()
	return current == master
}

// probeMaster is like identify, but also recognizes a master that admits no users, by its keeper.
func (p *Proxy) probeMaster(ctx context.Context, master server) error {
	err := p.identifyMaster(ctx, &master)
	if !errors.Is(err, pgwire.ErrAmbiguous) || master.keeper.IsZero() {
		return err
	}
	conn, err := p.opts.DialPeer(ctx, master.keeperAtSameIP())
	if err != nil {
		return err
	}
	return conn.Close()
}

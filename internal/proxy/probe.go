package proxy

import (
	"context"
	"errors"
	"net"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/pgwire"
)

// runProbes tests whether a new client would reach the master, every proxyCheckInterval and after each suspicion, until
// ctx ends (protocol.md F1). A master of 0.17 can't be identified, so it is not probed. A server that has
// accepted the connection may only be slow, so it has failInterval to answer.
func (p *Proxy) runProbes(ctx context.Context) {
	interval := time.Second
	for p.probeDue.Wait(ctx, interval, nil) {
		var master server
		timeout := refutationTimeout
		probeCtx, cancel := context.WithCancel(ctx)
		p.locked(func() {
			if cd := p.applied.data; cd != nil {
				timeout = max(timeout, cd.Cluster.Spec.Settings().FailInterval.Duration)
			}
			master = p.electedMaster()
			p.probingDB, p.cancelProbe = master.db, cancel
			interval = max(p.lease.Terms().CheckInterval, refutationInterval)
		})

		var probe cluster.Probe
		observedAt := p.opts.Clock()
		if !master.keeper.IsZero() {
			timer := time.AfterFunc(timeout, cancel)
			probe = cluster.Probe{DB: master.db, Result: classifyProbe(p.identifyMaster(probeCtx, &master))}
			timer.Stop()
		}
		cancel()
		if probe.Result != cluster.ProbeFailed {
			observedAt = p.opts.Clock()
		}

		p.locked(func() {
			if (probe.Result == cluster.ProbeFailed) != (p.probe.Result == cluster.ProbeFailed) {
				p.checker.scheduleStatusCheck()
			}
			p.probe, p.probedAt = probe, observedAt
		})
	}
}

func classifyProbe(err error) cluster.ProbeResult {
	switch {
	case err == nil, errors.Is(err, pgwire.ErrFull):
		return cluster.ProbeAdmitted
	case errors.Is(err, pgwire.ErrNotAccepting), errors.Is(err, pgwire.ErrAmbiguous):
		return cluster.ProbeRejected
	default:
		return cluster.ProbeFailed
	}
}

// identifyMaster is identify for a master whose address may have a name, which it replaces by an IP address. The
// connections must be established within refutationTimeout.
func (p *Proxy) identifyMaster(ctx context.Context, master *server) error {
	dialCtx, cancel := context.WithTimeout(ctx, refutationTimeout)
	defer cancel()

	host, port, err := net.SplitHostPort(master.address)
	if err != nil {
		return err
	}
	if !isIP(host) {
		ips, err := p.opts.Resolve(dialCtx, host)
		if err != nil || len(ips) == 0 {
			return errors.Join(errors.New("the master's name has no address"), err)
		}
		master.address = net.JoinHostPort(ips[0], port)
	}
	dial := func(context.Context) (net.Conn, error) { return p.dialer.Dial(dialCtx, master.address) }
	return pgwire.VerifyIdentity(ctx, dial, master.db)
}

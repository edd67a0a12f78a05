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
// ctx ends (doc/protocol.md F1). A master of 0.17 can't be identified, so it is not probed.
func (p *Proxy) runProbes(ctx context.Context) {
	interval := time.Second
	for p.probeDue.Wait(ctx, interval, nil) {
		var master server
		p.locked(func() {
			master = p.electedMaster()
			interval = max(p.lease.Terms().CheckInterval, refutationInterval)
		})

		var probe cluster.Probe
		sent := p.opts.Clock()
		if !master.keeper.IsZero() {
			probeCtx, cancel := context.WithTimeout(ctx, refutationTimeout)
			probe = cluster.Probe{DB: master.db, Result: classifyProbe(p.identifyMaster(probeCtx, &master))}
			cancel()
		}

		p.locked(func() {
			if (probe.Result == cluster.ProbeFailed) != (p.probe.Result == cluster.ProbeFailed) {
				p.checker.scheduleStatusCheck()
			}
			p.probe, p.probedAt = probe, sent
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

// identifyMaster is identify for a master whose address may have a name, which it replaces by an IP address.
func (p *Proxy) identifyMaster(ctx context.Context, master *server) error {
	host, port, err := net.SplitHostPort(master.address)
	if err != nil {
		return err
	}
	if !isIP(host) {
		ips, err := p.opts.Resolve(ctx, host)
		if err != nil || len(ips) == 0 {
			return errors.Join(errors.New("the master's name has no address"), err)
		}
		master.address = net.JoinHostPort(ips[0], port)
	}
	return identify(ctx, p.dialer.Dial, master.address, master.db)
}

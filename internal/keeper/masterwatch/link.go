package masterwatch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/masterwatch/suspicion"
	"stolon/internal/mono"
	"stolon/internal/peer"
	"stolon/internal/postgresql"
)

// peerDialTimeout bounds an attempt to connect to the master's keeper.
const peerDialTimeout = 10 * time.Second

// A target is a master under one keeper process. Evidence about one target says nothing about another.
type target struct {
	clusterUID, db   string
	host, port       string
	keeper, bootUUID string
	peer             cluster.Peer // zero if the keeper has no peer port
}

// targetOf returns the master that the keeper has to probe, or the zero value. A keeper that is still getting its data
// probes no master.
func targetOf(view clusterview.View) target {
	own := view.DB()
	if own == nil || own.Spec.InitMode != cluster.InitNone {
		return target{}
	}
	master := view.Data.Master()
	if master == nil || master == own || master.Status.ListenAddress == "" {
		return target{}
	}
	keeper := view.Data.Keepers[master.Spec.KeeperUID]
	if keeper == nil {
		return target{}
	}

	return target{
		clusterUID: view.Data.Cluster.UID,
		db:         master.UID,
		host:       master.Status.ListenAddress,
		port:       master.Status.Port,
		keeper:     keeper.UID,
		bootUUID:   keeper.Status.BootUUID,
		peer:       keeper.Status.Peer,
	}
}

// A link is the connections to one target, and the evidence from them.
type link struct {
	target
	// start runs a call in a new goroutine, with a context that ends with the link.
	start  func(func(context.Context))
	cancel context.CancelFunc
	// ping makes the goroutine that owns the session send a ping, with the given timeout.
	ping chan time.Duration

	refutes  bool // the target is known to refute suspicions
	evidence suspicion.Evidence
}

// retarget replaces the link if the view has another target.
func (w *Watcher) retarget(ctx context.Context, view clusterview.View) {
	next := targetOf(view)
	if w.link != nil && w.link.target != next {
		w.link.cancel()
		w.link = nil
	}
	if w.link != nil || next == (target{}) || w.opts.Prober == nil {
		return
	}

	ctx, cancel := context.WithCancel(ctx)
	l := &link{target: next, cancel: cancel, ping: make(chan time.Duration, 1)}
	l.start = func(call func(context.Context)) { w.calls.Go(func() { call(ctx) }) }
	w.link = l
	l.start(func(ctx context.Context) {
		if w.canBeSuspected(ctx, l.keeper) {
			w.deliver(func(mono.Time) { l.refutes = true })
			w.holdKeeperConnection(ctx, l)
		}
	})
}

// probe sends the probes that are due, and returns when the next probes are due.
func (w *Watcher) probe(now mono.Time, timing suspicion.Timing) mono.Time {
	l := w.link
	if l == nil || (l.peer.IsZero() && !l.refutes) { // the master's keeper may run 0.17
		return suspicion.Never
	}

	probes, next := l.evidence.NextProbes(now, timing)
	timeout := timing.ProbeTimeout()
	if probes.Ping {
		l.ping <- timeout // the previous ping has been answered, so the channel has room
	}
	if probes.Connect {
		l.start(func(ctx context.Context) { w.connect(ctx, l, now, timeout) })
	}
	if probes.Login {
		l.start(func(ctx context.Context) { w.runSession(ctx, l, now) })
	}
	if probes.Sample {
		w.opts.Monitor.RequestRefresh()
	}
	if probes.IsProbing() {
		w.counter.ProbeSent(now)
	}
	return next
}

func (l *link) source() postgresql.Source { return postgresql.Source{Host: l.host, Port: l.port} }

// connect probes the master with a new connection.
func (w *Watcher) connect(ctx context.Context, l *link, sentAt mono.Time, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	accepted := func() { w.deliver(func(mono.Time) { l.evidence.Accepted(sentAt) }) }
	err := w.opts.Prober.ProbePeer(ctx, l.source(), accepted)
	switch {
	case err == nil:
		w.deliver(func(now mono.Time) { l.evidence.ConnectAnswered(sentAt, now) })
	case errors.Is(err, postgresql.ErrNotListening):
		w.deliver(func(mono.Time) { l.evidence.Refused() })
	}
}

// runSession logs in to the master, and sends pings on request until one fails. The session is used for nothing else,
// and the keeper's other probes can't replace it: a ping must not wait behind other work, and any answer is a sign of
// life, even one that rejects a login (protocol.md D1).
func (w *Watcher) runSession(ctx context.Context, l *link, sentAt mono.Time) {
	session, err := w.opts.Prober.OpenPeerSession(ctx, w.opts.AsSuperuser(l.source()), l.db)
	if err != nil {
		w.opts.Transitions.Logger.Debug("cannot log in to the master, probing it with new connections", zap.Error(err))
		w.deliver(func(mono.Time) { l.evidence.LoginFailed(errors.Is(err, postgresql.ErrOtherServer)) })
		return
	}
	defer session.Close()
	w.deliver(func(mono.Time) { l.evidence.LoggedIn(sentAt) })

	for {
		var timeout time.Duration
		select {
		case <-ctx.Done():
			return
		case timeout = <-l.ping:
		}

		pingCtx, cancel := context.WithTimeout(ctx, timeout)
		pingedAt := w.clock()
		position, err := session.Ping(pingCtx)
		closed := pingCtx.Err() == nil
		cancel()
		if err != nil {
			w.deliver(func(mono.Time) { l.evidence.SessionEnded(closed) })
			return
		}
		w.deliver(func(now mono.Time) {
			l.evidence.PingAnswered(now)
			if position != 0 && l.db == w.position.db {
				w.position.latest = reading{position: position, at: pingedAt}
			}
		})
	}
}

// holdKeeperConnection keeps an idle connection to the master's keeper until ctx ends. A FIN on that connection shows
// that the keeper's process has exited, which shortens the gaps between suspicions.
func (w *Watcher) holdKeeperConnection(ctx context.Context, l *link) {
	if w.opts.DialPeer == nil || l.peer.IsZero() {
		return
	}
	set := func(c suspicion.KeeperConnection) { w.deliver(func(mono.Time) { l.evidence.SetKeeperConnection(c) }) }

	backoff := mono.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}
	for {
		dialCtx, cancel := context.WithTimeout(ctx, peerDialTimeout)
		conn, err := w.opts.DialPeer(dialCtx, l.peer)
		cancel()
		switch {
		case err == nil:
			set(suspicion.Established)
			if closedByPeer(ctx, conn) {
				set(suspicion.ClosedByPeer)
			}
			backoff.Reset()
		case errors.Is(err, peer.ErrWrongServer): // the keeper has been started again
			set(suspicion.Established)
		}
		if !backoff.Wait(ctx) {
			return
		}
	}
}

// closedByPeer waits until conn or ctx ends, closes conn, and reports whether the other end has sent a FIN.
func closedByPeer(ctx context.Context, conn net.Conn) bool {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	_, err := conn.Read(make([]byte, 1))
	return errors.Is(err, io.EOF)
}

// describeLoss says what the keeper observes of a master that it has lost.
func (l *link) describeLoss() string {
	observed := "doesn't answer"
	if l.evidence.Closed() {
		observed = "refuses connections, or another server has that address"
	}
	return fmt.Sprintf("no connection to the master, because PostgreSQL of keeper %s at %s %s",
		l.keeper, net.JoinHostPort(l.host, l.port), observed)
}

package relay

import (
	"cmp"
	"context"
	"errors"
	"syscall"
	"time"

	"go.uber.org/zap"

	"stolon/internal/postgresql/conf"
)

const (
	// probePause lies between two looks at a target that refuses connections.
	probePause = 250 * time.Millisecond
	// longestProbePause lies between two looks at one that takes connections, but no
	// clients. Only one process of a server is busy with a look.
	longestProbePause = 100 * time.Millisecond
	// answerLimit is how long a server may take to answer a client's start-up before
	// that is worth telling.
	answerLimit = 5 * time.Second
	// answerValidFor is how long an answer holds without a connection that vouches for
	// it. No server ends and starts again in that time.
	answerValidFor = 20 * time.Millisecond
)

// backendState is what is known of whether the target accepts clients. A server that
// starts or shuts down accepts connections and refuses every client (57P03). One that
// admits no users until its standbys have caught up refuses them by pg_hba.conf
// (doc/protocol.md K10), and a probe can tell.
type backendState struct {
	unavailable string // why no client is forwarded there at present; "" if nothing is known
	// restricted is why no client is whose answer can't be read: a probe was let in
	// (probeAdmitted) before the server was down, and is not since.
	restricted    string
	probeAdmitted bool
	probed        bool // a probe was answered, and it was not down since
	// accepts reports that it accepted clients, and that nothing has contradicted that since.
	accepts   bool
	acceptsAt time.Duration
	mute      bool          // it has taken a connection and not answered a start-up within answerLimit
	active    int           // connections through which its end would be noticed
	down      bool          // it refused every client, and has accepted none since, as far as is known
	upAt      time.Duration // when it was first seen to accept clients after that; 0 never
}

// setDown records that the server refuses every client.
func (s *backendState) setDown() { s.accepts, s.probed, s.down = false, false, true }

// Suspect reports whether the target refuses connections, and how long ago it last
// showed a sign of life, by accepting a connection or sending a byte; 0 if it has shown
// none since it became the target (doc/protocol.md P9).
func (f *Forwarder) Suspect() (refuses bool, ago time.Duration) {
	seen, now := time.Duration(f.seenAlive.Load()), f.opts.Clock()
	if seen != 0 {
		ago = max(now-seen, 1)
	}
	return f.refusesConnections.Load(), ago
}

// resetBackendState forgets what was known of the target. The caller holds mu.
func (f *Forwarder) resetBackendState() {
	f.refusesConnections.Store(false)
	f.seenAlive.Store(0)
	f.state = backendState{active: f.state.active}
}

// addActive adds n to the number of connections that bytes pass through. Those of an
// earlier target count until they are closed; in the meantime nothing is certain.
func (f *Forwarder) addActive(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.state.active += n
}

// isKnownToAccept reports whether the target is known to accept clients. An idle
// connection is proof of it, because all connections end with their server.
func (f *Forwarder) isKnownToAccept() bool {
	now := f.opts.Clock()
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.state
	return s.accepts && s.probed && s.restricted == "" && (s.active > 0 || now-s.acceptsAt < answerValidFor)
}

// probeAcceptance probes whether the target accepts clients, unless it is known that it
// doesn't.
func (f *Forwarder) probeAcceptance(limit time.Duration) (sure bool, why string) {
	f.mu.Lock()
	why = cmp.Or(f.state.unavailable, f.state.restricted)
	f.mu.Unlock()
	if why != "" {
		return false, why
	}
	why = f.probeOnce(limit)
	return why == "", why
}

// noteDoubt records that the target may be about to end.
func (f *Forwarder) noteDoubt(target string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.target == target {
		f.state.accepts = false
	}
}

// Mute reports whether the target accepts connections but doesn't answer clients that
// want to begin a session.
func (f *Forwarder) Mute() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state.mute
}

// noteNoAnswer records that the target has not answered a start-up packet for
// answerLimit.
func (f *Forwarder) noteNoAnswer(target string) {
	f.mu.Lock()
	news := f.target == target && !f.state.mute
	if news {
		f.state.mute, f.state.accepts = true, false
	}
	f.mu.Unlock()
	if news {
		f.opts.Log.Warn("the master accepts connections, but does not answer", zap.String("address", target))
		if f.opts.Noticed != nil {
			f.opts.Noticed()
		}
		f.probeUntilClear()
	}
}

// noteUnavailable records that the target accepts no clients. From then on none is
// forwarded there, and a probe asks whether it accepts them again.
func (f *Forwarder) noteUnavailable(target, says string) {
	f.mu.Lock()
	if f.target != target || f.opts.HoldTimeout == 0 {
		f.mu.Unlock()
		return
	}
	news := f.state.unavailable == ""
	f.state.unavailable = notYet(says)
	f.state.setDown()
	if news {
		f.wakeWaiting() // also a probe that pauses
	}
	f.mu.Unlock()
	if news {
		f.opts.Log.Info("the master accepts no connections, clients wait", zap.String("address", target), zap.String("why", says))
	}
	f.probeUntilClear()
}

// noteAccepts records that the target accepts clients, and reports whether it has begun
// to within HoldTimeout: users who are refused then may be admitted soon.
func (f *Forwarder) noteAccepts(target string) (lately bool) {
	now := f.opts.Clock()
	f.mu.Lock()
	s := &f.state
	if f.target != target {
		f.mu.Unlock()
		return false
	}
	news := s.unavailable != ""
	if s.down {
		s.down, s.upAt = false, now
	}
	s.accepts, s.acceptsAt, s.mute = true, now, false
	if news {
		s.unavailable = ""
		f.wakeWaiting()
	}
	lately = s.upAt != 0 && now-s.upAt < f.opts.HoldTimeout
	f.mu.Unlock()
	if news {
		f.opts.Log.Info("the master accepts connections again", zap.String("address", target))
	}
	return lately
}

// recordProbe records whether a probe was admitted, and returns why clients that can't
// be told apart from it should wait.
func (f *Forwarder) recordProbe(target string, in bool, says string) (why string) {
	lately := f.noteAccepts(target)
	f.mu.Lock()
	s := &f.state
	if f.target != target {
		f.mu.Unlock()
		return changing
	}
	s.probed = true
	if !in && lately && s.probeAdmitted {
		why = notYet(says)
	} else {
		s.probeAdmitted = in
	}
	news := (why == "") != (s.restricted == "")
	if s.restricted = why; news {
		f.wakeWaiting()
	}
	f.mu.Unlock()
	if why != "" {
		f.probeUntilClear()
	}
	return why
}

// noteByte records that a byte has just come from the master. If the master was
// suspected, that is worth telling.
func (f *Forwarder) noteByte(now time.Duration) {
	f.seenAlive.Store(int64(now))
	if f.refusesConnections.Load() && f.opts.Noticed != nil {
		f.opts.Noticed()
	}
}

// noteDial records what a dial of target has shown. Only a refused connection proves
// anything; other errors don't.
func (f *Forwarder) noteDial(target string, err error) {
	if err != nil {
		f.noteDoubt(target)
		if f.opts.Unreachable != nil {
			f.opts.Unreachable()
		}
	}
	refused := errors.Is(err, syscall.ECONNREFUSED)
	if err != nil && !refused {
		return
	}
	now := f.opts.Clock()
	f.mu.Lock()
	changed := f.target == target && f.refusesConnections.Load() != refused
	if f.target == target {
		f.refusesConnections.Store(refused)
		if refused {
			f.state.setDown()
		} else {
			f.seenAlive.Store(int64(now))
		}
	}
	f.mu.Unlock()
	if changed && f.opts.Noticed != nil {
		f.opts.Noticed()
	}
	if changed && refused {
		f.probeUntilClear()
	}
}

// probeUntilClear finds out whether the target accepts clients: when it has closed a
// connection that its client has not, and repeatedly while it refuses them. One
// goroutine does so at a time.
func (f *Forwarder) probeUntilClear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.probing || f.target == "" {
		return
	}
	f.probing = true
	f.group.Go(func() {
		for pause := firstRetry; ; pause = min(2*pause, longestProbePause) {
			changed := f.routeChange()
			f.probeOnce(dialTimeout)
			again, refuses := f.probeAgain()
			switch {
			case !again:
				return
			case refuses:
				pause = probePause
			}
			t := time.NewTimer(pause)
			select {
			case <-f.closing:
			case <-changed:
				pause = firstRetry
			case <-t.C:
			}
			t.Stop()
		}
	})
}

// probeAgain reports whether another probe is due, and whether the target refuses
// connections.
func (f *Forwarder) probeAgain() (again, refuses bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	refuses = f.refusesConnections.Load()
	f.probing = (refuses || f.state.unavailable != "" || f.state.restricted != "" || f.state.mute) && f.target != "" && !f.closed()
	return f.probing, refuses
}

// probeOnce dials the target and begins a session, only to see whether its answer is
// that of a server that is out of service; then it returns why clients should wait.
func (f *Forwarder) probeOnce(limit time.Duration) (why string) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	target, changed := f.Target(), f.routeChange()
	if target == "" || f.closed() {
		return noMaster
	}
	stop := make(chan struct{})
	defer close(stop)
	go func() { // what hangs must not outlive its route
		select {
		case <-changed:
		case <-f.closing:
		case <-stop:
		}
		cancel()
	}()
	conn, err := f.opts.Dial(ctx, target)
	f.noteDial(target, err)
	if err != nil {
		return unreachable
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := conn.Write(startupPacket(conf.Prober, conf.Prober)); err != nil {
		return unreachable
	}
	b, _ := readAnswer(conn)
	v, says := classifyAnswer(b)
	if isRejectedByHBA(conn, b) {
		v, says = noHBALine, "users are kept out until the synchronous standbys have caught up"
	}
	switch v {
	case unavailable:
		f.noteUnavailable(target, says)
		return notYet(says)
	case answered, noHBALine, full:
		return f.recordProbe(target, v != noHBALine, says)
	}
	return unreachable
}

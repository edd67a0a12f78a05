package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/pgwire"
)

const (
	// unreachableProbeInterval separates the probes of a server that can't be dialed.
	unreachableProbeInterval = 250 * time.Millisecond
	// minProbeBackoff and maxProbeBackoff bound the delay between the probes of a server that accepts
	// connections but rejects clients. A probe occupies only one of the server's processes.
	minProbeBackoff = 20 * time.Millisecond
	maxProbeBackoff = 100 * time.Millisecond
	// failureLogInterval separates the warnings about the failed probes of one server.
	failureLogInterval = time.Minute
)

// startProbing starts the prober, unless it is running. It probes at least once, and then until
// the server is healthy.
func (s *Server) startProbing() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.probing || s.isDone() {
		return
	}
	s.probing = true
	s.opts.Probers.Go(func() {
		backoff := mono.Backoff{Min: minProbeBackoff, Max: maxProbeBackoff}
		for {
			s.probe(DialTimeout)
			if !s.continueProbing() {
				return
			}

			delay := backoff.Next()
			if s.unreachable.Load() {
				delay = unreachableProbeInterval
			}
			select {
			case <-s.opts.Done:
			case <-time.After(delay):
			}
		}
	})
}

func (s *Server) isDone() bool {
	select {
	case <-s.opts.Done:
		return true
	default:
		return false
	}
}

// continueProbing reports whether another probe is needed. If not, it records that the prober has stopped.
func (s *Server) continueProbing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.probing = !s.healthyLocked() && !s.isDone()
	return s.probing
}

// probe sends the server a startup packet and records the response. It returns why clients should be held, or "".
//
// Unlike the periodic probe of package proxy, this probe is sent only while the server is not known to accept clients,
// and then many times a second, because clients wait for its result. It also serves standbys and masters of 0.17, which
// can't be identified. Server.Dial identifies any other master (protocol.md P12).
func (s *Server) probe(timeout time.Duration) (reason string) {
	if s.isDone() {
		return s.NotReachable()
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	go func() { // a probe that hangs must not outlive its route
		select {
		case <-s.opts.Done:
			cancel()
		case <-ctx.Done():
		}
	}()

	reason, err := s.sendProbe(ctx)
	if err != nil {
		s.logFailedProbe(err)
		return s.NotReachable()
	}
	return reason
}

// sendProbe is like probe, but returns an error if the server gives no response.
func (s *Server) sendProbe(ctx context.Context) (reason string, err error) {
	conn, err := s.Dial(ctx)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	if _, err := conn.Write(pgwire.StartupPacket(conf.Prober, conf.Prober)); err != nil {
		return "", fmt.Errorf("send the startup packet: %w", cmp.Or(ctx.Err(), err))
	}
	data, err := pgwire.ReadResponse(conn) // an error leaves the response incomplete
	if pgwire.RequestsCleartextPassword(conn, data) {
		// While a master keeps users out, its pg_hba.conf asks a probe for a cleartext password; see conf.Prober.
		return s.recordProbe(false, "users are not admitted until the synchronous standbys have caught up"), nil
	}

	switch response, message := pgwire.ClassifyResponse(data); response {
	case pgwire.ResponseUnavailable:
		s.RecordUnavailable(message)
		return s.NotAccepting(message), nil
	case pgwire.ResponseRegular, pgwire.ResponseRejected, pgwire.ResponseTooManyClients:
		return s.recordProbe(response != pgwire.ResponseRejected, message), nil
	}
	return "", fmt.Errorf("read the response: %w", cmp.Or(ctx.Err(), err, errors.New("it is too long")))
}

// logFailedProbe logs the error, unless a fence has caused it or another one was logged recently.
func (s *Server) logFailedProbe(err error) {
	now := s.opts.Clock()
	s.mu.Lock()
	due := !s.isDone() && s.failureLog.Due(now)
	s.mu.Unlock()

	if due {
		s.opts.Log.Warn("cannot probe whether "+string(s.opts.Role)+" accepts clients", s.addressField(), zap.Error(err))
	}
}

// recordProbe records whether pg_hba.conf admitted a probe. It returns why encrypting clients should be held, or "".
//
// An operator's pg_hba.conf may reject the probe's user at all times, which says nothing about the clients. So a
// rejection is a reason to hold them only if the server has just come up, and had admitted probes before.
func (s *Server) recordProbe(admitted bool, message string) (reason string) {
	recentlyUp := s.RecordAccepting()
	now := s.opts.Clock()
	s.mu.Lock()
	s.probed = true
	keepsUsersOut := !admitted && recentlyUp && s.probeAdmitted
	if keepsUsersOut {
		reason = s.NotAccepting(message)
	} else {
		s.probeAdmitted = admitted
	}
	changed := (reason == "") != (s.restricted.text == "")
	s.restricted = holdReason{text: reason, observedAt: now}
	s.mu.Unlock()

	if changed {
		s.opts.OnChange()
	}
	if reason != "" {
		s.startProbing()
	}
	return reason
}

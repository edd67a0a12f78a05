package monitor

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"
)

const (
	// acceptLimit is how long the instance may take to answer a new connection.
	acceptLimit = 5 * time.Second
	// acceptRetry lies between two looks at an instance that failed the last one.
	acceptRetry = time.Second
)

// refusal is why a running instance counts as one that takes no new connections.
type refusal struct {
	pid int // of its postmaster; another one is not judged by it
	why string
}

// Hung returns why the running instance counts as one that answers no new connections, ""
// when it doesn't.
func (s Observation) Unresponsive() string {
	if s.refusal.pid != s.Report.DataDir.PID {
		return ""
	}
	return s.refusal.why
}

// acceptLoop checks once per sleepInterval whether the instance answers new
// connections, which the session that samples it can't tell. The instance counts as
// unhealthy after two failures in a row, or one that lasted for acceptLimit, until the
// next success.
func (o *Monitor) acceptLoop(ctx context.Context) {
	failures := 0
	defer o.opts.Accepting.Suspend()
	for {
		pause := o.opts.Cluster.View().Settings().SleepInterval.Duration
		if failures > 0 {
			pause = min(pause, acceptRetry)
		}
		o.opts.Accepting.Beat(pause + acceptLimit)
		timer := time.NewTimer(pause)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
		failures = o.checkAccepts(ctx, failures)
	}
}

// checkAccepts makes one new connection and returns how many have failed in a
// row. Only an instance that still answers its sampling session is judged: any
// other one is not healthy anyway, and may be starting.
func (o *Monitor) checkAccepts(ctx context.Context, failures int) int {
	before := o.Observation().Report
	if before.Sample == nil {
		return 0
	}
	began := o.Clock()
	limited, cancel := context.WithTimeout(ctx, acceptLimit)
	err := o.opts.Client.ProbeConnection(limited)
	cancel()
	took := o.Clock.Since(began)
	now := o.Observation().Report
	switch {
	case ctx.Err() != nil:
		return failures
	case err == nil:
		o.setRefusal(refusal{})
		o.LogTransition("accept", "", zap.InfoLevel, "postgres answers new connections again")
		return 0
	case now.Sample == nil || now.DataDir.PID != before.DataDir.PID:
		return 0
	case took > 2*acceptLimit:
		return failures // this process stood still, and the instance perhaps too
	}
	failures++
	if failures >= 2 || errors.Is(err, context.DeadlineExceeded) {
		o.setRefusal(refusal{pid: now.DataDir.PID, why: err.Error()})
		o.LogTransition("accept", "fails", zap.ErrorLevel, "postgres does not answer new connections, so it is not healthy", zap.Error(err))
	}
	return failures
}

func (o *Monitor) setRefusal(r refusal) {
	var before, now bool
	o.update(func(s *Observation) {
		before = s.Unresponsive() != ""
		s.refusal = r
		now = s.Unresponsive() != ""
	})
	o.opts.OnProbe()
	if now != before {
		o.opts.Publish.Notify()
	}
}

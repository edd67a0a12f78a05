package keeper

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/health"
	"stolon/internal/keeper/reconcile"
)

// vitals are the loops by which the keeper's health is judged. The others wait
// for events, and no one can tell a wait from a standstill.
type vitals struct {
	converge, sample, accept, publish *health.Loop
}

func newVitals(h *health.Health) vitals {
	return vitals{converge: h.Loop("converge"), sample: h.Loop("sample"), accept: h.Loop("accept"), publish: h.Loop("publish")}
}

// awaits returns what the instance waits for when there is nothing to do now for that
// reason.
func (s shared) awaits(why reconcile.Reason) string {
	db := s.DB()
	switch {
	case s.Data == nil && s.Absent:
		return `there is no cluster yet; "stolonctl init" makes one`
	case s.Data == nil && s.Revision == 0:
		return "the store has not answered yet"
	case s.Data == nil:
		return "the cluster data can't be used"
	case why.Code != "":
		return why.String()
	case db != nil && db.Spec.FollowConfig != nil && db.Spec.FollowConfig.Type == cluster.FollowInternal && s.Report.Sample != nil && !s.Report.Sample.ReceiverUp:
		return "the standby gets no WAL from its master"
	}
	return ""
}

// doing returns what is done to the instance, or what keeps it from being what the cluster
// data asks for, in words; "" for nothing.
func (s shared) doing() string {
	if s.Unresponsive() != "" {
		return "it does not answer new connections"
	}
	return s.waiting
}

// SetWaiting records what keeps the instance from being what the cluster data asks for,
// as far as the keeper knows; "" for nothing.
func (p *parts) SetWaiting(what string) {
	p.updateShared(func(s *shared) {
		if s.waiting != what {
			s.waitingSince = cluster.Published(time.Now())
		}
		if s.waiting = what; what == "" {
			s.waitingSince = time.Time{}
		}
	})
	p.tellHealth()
}

// RecordProgress records that what is done to the instance makes progress.
func (c *converger) RecordProgress() {
	c.updateShared(func(s *shared) { s.waitingSince = cluster.Published(time.Now()) })
}

// SetTransferProgress records how much of a copy is there, nil while none is made.
func (c *converger) SetTransferProgress(p *cluster.BaseBackupProgress) {
	c.updateShared(func(s *shared) { s.copying = p })
	c.metrics.setCopied(p)
}

// Refuse records why a step can't be taken, "" when it can. "stolonctl status" shows it.
func (c *converger) Refuse(why string) {
	var refusal *event.Problem
	if why != "" {
		refusal = &event.Problem{Code: event.NoSpaceForBaseBackup, Text: why}
	}
	c.updateShared(func(s *shared) { s.startRefused = refusal })
	if why != "" {
		c.news.Notify()
	}
}

// tellHealth reports what the instance waits for.
func (p *parts) tellHealth() {
	s := p.snapshot()
	if why := s.Unresponsive(); why != "" {
		p.opts.Health.SetWaiting("PostgreSQL does not answer new connections: " + why)
		return
	}
	p.opts.Health.SetWaiting(s.waiting)
}

package detector

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// ServiceObservation is the evidence of how long the master may have served after its last report
// (protocol.md S22). Times are zero if they are unknown, and negative if they precede the origin of the clock.
type ServiceObservation struct {
	DB string
	// ReportedAt is when the master's keeper last reported the master's position, or when the master was elected.
	ReportedAt mono.Time `json:",omitempty"`
	// ServedAt is when the master last answered a client, and AdmittedAt when it last admitted a probe, according to the
	// proxies.
	ServedAt, AdmittedAt mono.Time `json:",omitempty"`

	// GapEnd is when this sentinel started, or when its last store outage ended. The master may have served unobserved
	// until then. GapEnd becomes zero when all proxies in Unheard have reported.
	GapEnd mono.Time `json:",omitempty"`
	// Unheard has the proxies that were enabled at GapEnd, and have not yet reported the time at which they last served a
	// client.
	Unheard []string `json:",omitempty"`
	// Enabled has the proxies that were enabled, and Fenced whether they were fenced, at the last observation.
	Enabled []string `json:",omitempty"`
	Fenced  bool     `json:",omitempty"`
}

// recordGap records the end of a store outage.
func (s *ServiceObservation) recordGap(now mono.Time) {
	if !s.Fenced {
		s.GapEnd, s.Unheard = now, slices.Concat(s.Unheard, s.Enabled)
	}
}

func (o *observer) observeService(storeRecovered bool) {
	cd, s := o.view.Data, &o.next.Service
	master := cd.Master()
	if master == nil || master.Spec == nil || cd.Proxy == nil {
		return
	}

	hasGap := storeRecovered || s.DB == ""
	if s.DB != master.UID {
		*s = ServiceObservation{DB: master.UID}
		if !hasGap {
			s.ReportedAt = o.now
		}
	}
	s.Enabled = cd.Proxy.Spec.EnabledProxies
	s.Fenced = s.Fenced && o.next.Route.Value == o.previous.Route.Value
	if hasGap {
		s.recordGap(o.now)
	}
	s.Fenced = cd.IsFenced()

	// The first heartbeat after a silence may have been sent before it (protocol.md C7).
	before, k := o.previous.Keepers[master.Spec.KeeperUID], o.next.Keepers[master.Spec.KeeperUID]
	isNew := k.Info.InfoUID != before.Info.InfoUID
	isPunctual := before.HeartbeatSeen && o.now.Sub(before.HeartbeatAt) <= cd.Cluster.Spec.Settings().MaxPositionAge()
	report := o.next.Report(master)
	if isNew && isPunctual && !hasGap && report != nil && report.Healthy {
		s.ReportedAt, s.GapEnd, s.Unheard = o.now, 0, nil
	}

	// A server that its keeper reports as down may still answer clients, with an error.
	up := report == nil || report.Healthy || report.ServesWithoutSample() || report.Login.SparesSessions()
	o.observeServedClients(up)
}

// observeServedClients records when the proxies last had a probe admitted and, if the master is up, served a client.
func (o *observer) observeServedClients(up bool) {
	s := &o.next.Service
	for uid, p := range o.next.Proxies {
		before := o.previous.Proxies[uid]
		isNew := p.HeartbeatSeen && p.Info.InfoUID != before.Info.InfoUID
		if probe := p.Info.Probe; isNew && probe.DB == s.DB && probe.Result == cluster.ProbeAdmitted {
			s.AdmittedAt = max(s.AdmittedAt, p.HeartbeatAt.Add(-probe.Age))
		}
		if !up || !isNew || p.Info.Served == 0 || p.Info.Generation != o.view.Data.Proxy.Generation {
			continue
		}

		if servedAt := p.HeartbeatAt.Add(-p.Info.Served); s.ServedAt.IsZero() || servedAt > s.ServedAt {
			s.ServedAt = servedAt
		}
		if before.HeartbeatAt >= s.GapEnd && slices.Contains(s.Unheard, uid) { // not its first heartbeat since then
			s.Unheard = slices.DeleteFunc(slices.Clone(s.Unheard), func(other string) bool { return other == uid })
			if len(s.Unheard) == 0 {
				s.GapEnd = 0
			}
		}
	}
}

// FinalPosition returns the master's last known position for the election of k's standby (protocol.md S22). read is the
// position that the keeper k has read from the master, or 0 if the master's own report is recent enough. known is false
// if the master may have served for longer than proxyTimeout after both the report and the read.
func (d *Detector) FinalPosition(k KeeperObservation) (read wal.LSN, known bool) {
	s, maxAge := d.State.Service, d.Settings.MaxPositionAge()
	// covers reports whether a position from one time is recent enough for service until another.
	covers := func(positionAt, servedAt mono.Time) bool {
		return servedAt.IsZero() || (!positionAt.IsZero() && servedAt.Sub(positionAt) <= maxAge)
	}
	reportIsFinal := covers(s.ReportedAt, s.ServedAt) && covers(s.ReportedAt, s.GapEnd)

	p := k.Info.MasterPosition
	if p == nil || p.DB != s.DB {
		return 0, reportIsFinal
	}
	readAt := k.HeartbeatAt.Add(-p.Age)
	if reportIsFinal && (p.Inherited || covers(s.ReportedAt, readAt)) {
		return 0, true
	}

	gapIsCovered := covers(s.ReportedAt, s.GapEnd) || covers(readAt, s.GapEnd) || p.Age-p.DownFor <= maxAge
	// An inherited position is from before the keeper was down. No lease is granted while a keeper is down, but the store
	// may have renewed the proxies' leases, so that position says nothing about the service that proxies report.
	serviceIsCovered := covers(s.ReportedAt, s.ServedAt) || (!p.Inherited && covers(readAt, s.ServedAt))
	return p.Position, gapIsCovered && serviceIsCovered
}

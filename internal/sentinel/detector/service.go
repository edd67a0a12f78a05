package detector

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// ServiceObservation is the evidence of how long the master may have served after its last report.
//
// With asynchronous replication, a standby's lag is measured from the master's last known position. But a master can
// serve clients without its keeper, and without the store, so that position may be arbitrarily old. It limits the loss
// only if the master's service has ended soon after it (protocol.md S22).
//
// Times are zero if they are unknown, and negative if they precede the origin of the clock.
type ServiceObservation struct {
	// DB is the UID of the master. The other fields start again when it changes.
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

// recordGap records the end of a time in which this sentinel could not observe the proxies. If they were fenced all
// that time, the master has served no client in it.
func (s *ServiceObservation) recordGap(now mono.Time) {
	if s.Fenced {
		return
	}
	s.GapEnd = now
	s.Unheard = slices.Concat(s.Unheard, s.Enabled)
}

func (o *observer) observeService(storeRecovered bool) {
	cd, s := o.view.Data, &o.next.Service
	master := cd.Master()
	if master == nil || master.Spec == nil || cd.Proxy == nil {
		return
	}

	isFirstObservation := s.DB == ""
	hasGap := storeRecovered || isFirstObservation
	if s.DB != master.UID {
		*s = ServiceObservation{DB: master.UID}
		if !hasGap {
			s.ReportedAt = o.now // the master has just been elected, with a known position
		}
	}

	// The proxies were fenced throughout a gap only if they were before it, and the route has not changed since.
	s.Enabled = cd.Proxy.Spec.EnabledProxies
	s.Fenced = s.Fenced && o.next.Route.Value == o.previous.Route.Value
	if hasGap {
		s.recordGap(o.now)
	}
	s.Fenced = cd.IsFenced()

	if !hasGap && o.hasCurrentPosition(master) {
		s.ReportedAt = o.now
		s.GapEnd = 0
		s.Unheard = nil
	}

	mayServe := o.next.Assess(master).MayServeSessions()
	for uid, p := range o.next.Proxies {
		before := o.previous.Proxies[uid]
		if !p.HeartbeatSeen || p.Info.InfoUID == before.Info.InfoUID {
			continue
		}

		s.recordProbe(p)
		if mayServe && p.Info.Generation == cd.Proxy.Generation {
			s.recordServedClients(uid, before, p)
		}
	}
}

// hasCurrentPosition reports whether the view has a new heartbeat with the master's current position. The first
// heartbeat after a silence doesn't count, because it may have been sent before that silence and delayed (protocol.md
// C7).
func (o *observer) hasCurrentPosition(master *cluster.DB) bool {
	before, k := o.previous.Keepers[master.Spec.KeeperUID], o.next.Keepers[master.Spec.KeeperUID]
	maxAge := o.view.Data.Cluster.Spec.Settings().MaxPositionAge()

	isNew := k.Info.InfoUID != before.Info.InfoUID
	followsSilence := !before.HeartbeatSeen || o.now.Sub(before.HeartbeatAt) > maxAge
	report := o.next.Report(master)
	return isNew && !followsSilence && report != nil && report.Healthy
}

// recordProbe records when the master has admitted the probe in a proxy's new heartbeat, if it has.
func (s *ServiceObservation) recordProbe(p ProxyObservation) {
	if probe := p.Info.Probe; probe.DB == s.DB && probe.Result == cluster.ProbeAdmitted {
		s.AdmittedAt = max(s.AdmittedAt, p.HeartbeatAt.Add(-probe.Age))
	}
}

// recordServedClients records when the master last answered a client of a proxy, according to its new heartbeat p.
// before is the proxy's previous heartbeat.
func (s *ServiceObservation) recordServedClients(uid string, before, p ProxyObservation) {
	if p.Info.Served == 0 {
		return
	}
	if servedAt := p.HeartbeatAt.Add(-p.Info.Served); s.ServedAt.IsZero() || servedAt > s.ServedAt {
		s.ServedAt = servedAt
	}

	// The proxy's first heartbeat after the gap may have been sent before it, so only a later one covers the gap.
	coversGap := before.HeartbeatAt >= s.GapEnd
	if coversGap && slices.Contains(s.Unheard, uid) {
		s.Unheard = slices.DeleteFunc(slices.Clone(s.Unheard), func(other string) bool { return other == uid })
		if len(s.Unheard) == 0 {
			s.GapEnd = 0
		}
	}
}

// FinalPosition returns the master's last known position for the election of k's standby (protocol.md S22).
//
// There are two sources of that position: the master's own last report, and the position that the keeper k has last
// read from the master. read is the latter, or 0 if there is none, or the report is recent enough. After a restart of k
// it may be a proxy's. known is false if the master may have served for longer than proxyTimeout after all of them.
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

	// If the master went down soon after the read, it can't have served for long, even while nobody observed it.
	wentDownSoon := p.Age-p.DownFor <= maxAge
	gapIsCovered := covers(s.ReportedAt, s.GapEnd) || covers(readAt, s.GapEnd) || wentDownSoon

	serviceIsCovered := covers(s.ReportedAt, s.ServedAt)
	if !p.Inherited {
		return p.Position, gapIsCovered && (serviceIsCovered || covers(readAt, s.ServedAt))
	}

	// An inherited position is from before the keeper was down. No lease is granted while a keeper is down, but the store
	// may have renewed the proxies' leases, so that position says nothing about the service that proxies report. A proxy
	// that has outlived the master has a position of its own, whose age it knows. That also shows what the master has
	// written for the clients of a proxy that has failed with it.
	read = p.Position
	for _, proxy := range d.State.Proxies {
		if granted := proxy.Info.MasterPosition; granted.DB == s.DB && proxy.HeartbeatSeen {
			read = max(read, granted.Position)
			serviceIsCovered = serviceIsCovered || covers(proxy.HeartbeatAt.Add(-granted.Age), s.ServedAt)
		}
	}
	return read, gapIsCovered && serviceIsCovered
}

package switchover

import (
	"cmp"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/detector"
)

// hookReportTimeout is how long a proxy may take to start its hook and to report its end.
const hookReportTimeout = 500 * time.Millisecond

// awaitProxies waits until the proxies have done their part of the phase Pausing or Draining, or until the phase's
// timeout.
//
// The proxies drain before the fence, because a transaction could otherwise commit while its client gets an error, and
// then be repeated. A draining proxy holds new clients and new requests, and reports when the responses to all earlier
// requests have been delivered. If the leader is too slow, the proxy forwards requests again, and the attempt ends. No
// safety rule depends on the drain.
func (m *machine) awaitProxies() Action {
	if !m.c.Routed() {
		return m.fail(m.sw.ID, "the proxies were fenced in the meantime")
	}
	resumed := m.c.Detector.LiveProxies(func(info cluster.ProxyInfo) bool {
		return info.SwitchoverProgress.Attempt == m.sw.Attempt && info.SwitchoverProgress.Resumed
	})
	if len(resumed) > 0 {
		return m.repeat("the leading sentinel was too slow, and proxy " + resumed[0] + " forwards requests again")
	}
	if len(m.awaitedProxies(m.sw.Phase)) > 0 && !m.phaseExpired(m.sw.LeaderPhaseTimeout()) {
		return Continue
	}
	return m.approachFence()
}

// repeat ends the attempt before the fence. A request or an upgrade stays, and starts another attempt. The attempt of a
// scheduled switchover is reported as failed instead.
func (m *machine) repeat(why string) Action {
	if m.sw.Scheduled {
		return m.fail(m.sw.ID, why)
	}
	m.emit(cmp.Or(m.target, m.c.Master).Event(m.codes().aborted, why))
	m.step.Records.Switchover = nil
	return Continue
}

// approachFence enters the next phase in which a proxy has a part, or else fences the proxies. Pausing is skipped if no
// proxy has a hook, and Draining if no proxy drains.
func (m *machine) approachFence() Action {
	sw := *m.sw
	if sw.Phase == cluster.Preparing && sw.Purpose == cluster.ForSwitchover {
		sw.Warning = m.warnAboutConnections(m.target, sw.Attempt)
	}
	sw.Margin = m.c.Detector.State.Store.Delay(detector.ReportCalls)

	if hooked := m.awaitedProxies(cluster.Pausing); sw.Phase == cluster.Preparing && len(hooked) > 0 {
		sw.Timeout = m.hookTimeout(hooked)
		m.enter(sw, cluster.Pausing)
		return Hold
	}
	if sw.Phase != cluster.Draining && len(m.awaitedProxies(cluster.Draining)) > 0 {
		sw.Timeout = cluster.DrainTimeout
		m.enter(sw, cluster.Draining)
		return Hold
	}

	fenced := m.c.Master.Event(m.codes().fenced, sw.Cause)
	if m.sw.Automatic {
		fenced.Evidence = m.in.Judge.FailureEvidence()
	}
	m.emit(fenced)
	m.enter(sw, cluster.Stopping)
	if m.sw.Scheduled {
		m.step.Records.Scheduled = nil // clients are disconnected for it only once
	}
	return m.fence(&sw)
}

// hookTimeout returns how long the hooks of these proxies may take. They run at the same time.
func (m *machine) hookTimeout(proxies []string) time.Duration {
	var longest time.Duration
	for _, uid := range proxies {
		longest = max(longest, m.c.Detector.State.Proxies[uid].Info.HookTimeout)
	}
	return min(longest, cluster.MaxHookTimeout) + hookReportTimeout
}

// awaitedProxies returns the live proxies that have a part in the phase and have not done that part.
func (m *machine) awaitedProxies(phase cluster.SwitchoverPhase) []string {
	done := cluster.ProxyProgress{Attempt: m.sw.Attempt, Phase: phase}
	return m.c.Detector.LiveProxies(func(info cluster.ProxyInfo) bool {
		hasPart := info.Drains && (phase == cluster.Draining || info.HookTimeout > 0)
		return hasPart && info.SwitchoverProgress != done
	})
}

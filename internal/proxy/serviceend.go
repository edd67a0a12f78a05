package proxy

import (
	"sync"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// serviceEndTracker keeps the first position of the master that was read after the master had last sent this proxy
// anything (protocol.md S26). It is safe for concurrent use.
type serviceEndTracker struct {
	// lastContact returns a time after which no session and no probe has received anything from a master.
	lastContact func() mono.Time

	mu     sync.Mutex // guards the fields below; the clock is not read while it is held
	end    cluster.ServiceEnd
	readAt mono.Time // the position was read no earlier
}

// record takes the position from the response to a request for a grant, which was sent no earlier than sent.
func (t *serviceEndTracker) record(masterDB string, sent mono.Time, response cluster.GrantResponse) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if response.Position == 0 || t.holdsFor(masterDB) {
		return
	}
	t.end = cluster.ServiceEnd{DB: masterDB, Position: response.Position}
	// The keeper has measured the age. A tenth allows for the rate of its clock (protocol.md C2).
	t.readAt = sent.Add(-response.PositionAge - response.PositionAge/10)
}

// statement returns cluster.ProxyInfo.ServiceEnd for an info with that probe. The route with that generation must
// have been enforced.
func (t *serviceEndTracker) statement(probe cluster.Probe, generation int64) cluster.ServiceEnd {
	t.mu.Lock()
	defer t.mu.Unlock()

	if probe.Result != cluster.ProbeFailed || !t.holdsFor(probe.DB) {
		return cluster.ServiceEnd{}
	}
	end := t.end
	end.Generation = generation
	return end
}

// position returns cluster.ProxyInfo.MasterPosition at that time.
func (t *serviceEndTracker) position(now mono.Time) cluster.MasterPosition {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.end.Position == 0 {
		return cluster.MasterPosition{}
	}
	return cluster.MasterPosition{DB: t.end.DB, Position: t.end.Position, Age: now.Sub(t.readAt)}
}

// holdsFor reports whether the position is that DB's, and was read after the last contact. The caller holds mu.
func (t *serviceEndTracker) holdsFor(masterDB string) bool {
	return t.end.DB == masterDB && t.readAt > t.lastContact()
}

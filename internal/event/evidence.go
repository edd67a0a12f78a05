package event

import (
	"fmt"
	"time"
)

// maxFacts is the number of facts that Bounded keeps.
const maxFacts = 12

// Evidence is what a sentinel observed when a master failed, or what it compared in an election.
// It is stored in the history. Its times are from the sentinel's wall clock.
type Evidence struct {
	// Facts are sentences without a full stop, about the master or the candidates.
	Facts []string `json:"facts,omitempty"`

	// LastHealthy is when the failed master was last known to be healthy: the time of its keeper's last
	// heartbeat, or of the first report that PostgreSQL is unhealthy.
	LastHealthy time.Time `json:"lastHealthy,omitzero"`
	// Stopped is true if the failed master's keeper was shut down gracefully. LastHealthy is then the time
	// of its final report.
	Stopped bool `json:"stopped,omitempty"`
	// Lost is when another process first reported that the failed master had closed its connections and refused new ones.
	// Lost is zero if no process reported that.
	Lost time.Time `json:"lost,omitzero"`

	// Synchronous is true if the elected standby was a synchronous standby.
	Synchronous bool `json:"synchronous,omitempty"`
	// CommitGuard is true if the old master was known to run with the commit guard.
	CommitGuard bool `json:"commitGuard,omitempty"`
	// Behind is how many bytes of the old master's WAL the elected standby lacked, according to the
	// last reports.
	Behind uint64 `json:"behind,omitempty"`
	// Complete is true if the old master was shut down and the elected standby had all of its WAL.
	Complete bool `json:"complete,omitempty"`

	// CommitsWait is true if clients were routed to a master that could not acknowledge commits yet.
	// A later CommitsAcknowledged event marks the end of the outage.
	CommitsWait bool `json:"commitsWait,omitempty"`
}

// Bounded replaces the facts beyond maxFacts with their count, and returns e.
func (e *Evidence) Bounded() *Evidence {
	if excess := len(e.Facts) - maxFacts; excess > 0 {
		e.Facts = append(e.Facts[:maxFacts:maxFacts], fmt.Sprintf("%d more", excess))
	}
	return e
}

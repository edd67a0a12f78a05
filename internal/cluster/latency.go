package cluster

import "time"

const (
	// MinSlowLatency is the latency below which a standby never counts as slow.
	MinSlowLatency = 10 * time.Millisecond
	// SlowFactor is the ratio from which one latency counts as much higher than another.
	SlowFactor = 4
	// evidentFactor is the ratio from which that needs to have lasted only for the time of Latency.Recent.
	evidentFactor = 2 * SlowFactor
)

// Latency says how long a standby has taken to confirm WAL in about the last 10 s in which its master wrote any. The
// durations are lower bounds, and nanoseconds in JSON.
type Latency struct {
	// Mean is the average. If the standby was replaced and commits have not become faster, it is for some minutes at
	// least what it was while the standby was listed.
	Mean time.Duration `json:"mean,omitempty"`
	// Lasting is the average in the best quarter of that time, so a single delay doesn't raise it. It is 0 if the
	// master has not written for that long.
	Lasting time.Duration `json:"lasting,omitempty"`
	// Recent is the lowest result of the last 2 s of that time.
	Recent time.Duration `json:"recent,omitempty"`
	// Best is the shortest time since the standby connected, which its distance determines; 0 if that is unknown.
	Best time.Duration `json:"best,omitempty"`
	// Replaced reports that the standby has been slow ever since it left the list of synchronous standbys.
	Replaced bool `json:"replaced,omitempty"`
}

// IsSlow reports whether the standby lastingly takes long enough for clients to notice.
func (l Latency) IsSlow() bool { return l.Lasting >= MinSlowLatency }

// IsMuchSlowerThan reports whether commits would gain much by waiting for the other standby instead.
func (l Latency) IsMuchSlowerThan(other Latency) bool {
	others := max(other.Mean, other.Recent)
	isEvident := l.Recent >= MinSlowLatency && l.Recent >= evidentFactor*others
	return isEvident || (l.IsSlow() && l.Lasting >= SlowFactor*others)
}

package cluster

import "time"

// Timeouts on which several processes must agree.
const (
	// MinInfoTTL is the shortest TTL of the lease of a process's info, as in 0.17.
	MinInfoTTL = 20 * time.Second

	// LeaderSessionTTL is the TTL of a sentinel's session in the leader election, unless its store timeout is
	// longer. It is how long the other sentinels wait after the leader has died.
	LeaderSessionTTL = 5 * time.Second

	// ShutdownCheckpointTimeout is how long a keeper waits for its master's shutdown checkpoint in a
	// switchover, before it reports a failure.
	ShutdownCheckpointTimeout = 5 * time.Second

	// SwitchoverShutdownTimeout is how long the leading sentinel waits for that report, unless the keeper
	// keeps reporting that the shutdown is in progress.
	SwitchoverShutdownTimeout = ShutdownCheckpointTimeout + 2*time.Second

	// LeaseDuration is how long a proxy may forward after it has sent a request that every keeper
	// granted, or after a check that publishes this length (protocol.md L1, L3).
	LeaseDuration = 3 * time.Second

	// GrantWait is how long other processes assume that such a lease lasts: LeaseDuration and its
	// ClockMargin.
	GrantWait = LeaseDuration + minClockMargin

	// Cooldown is how long the master stays after it was moved for a cause that may follow it, and how long a crash
	// counts toward the next one (protocol.md F2).
	Cooldown = 10 * time.Minute

	minClockMargin = 500 * time.Millisecond
)

// ClockMargin returns how much two clocks may diverge over d, with a reserve (protocol.md C2).
func ClockMargin(d time.Duration) time.Duration { return max(minClockMargin, d/20) }

// ConvergenceCalls is the number of consecutive store calls that a keeper needs to start, stop or promote its
// instance, and to report that. Each of the steps begins with several reads.
const ConvergenceCalls = 30

// StoreDelay returns how much longer that many calls take at that latency than all timeouts allow for without a margin
// (protocol.md C9).
func StoreDelay(latency time.Duration, calls int) time.Duration {
	const ordinaryLatency = 200 * time.Millisecond
	return time.Duration(calls) * max(0, latency-ordinaryLatency)
}

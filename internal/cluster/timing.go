package cluster

import "time"

// Timeouts on which several processes must agree.
const (
	// MinInfoTTL is the shortest TTL of the lease of a process's info, as in 0.17.
	MinInfoTTL = 20 * time.Second

	// LeaderSessionTTL is the TTL of a sentinel's session in the leader election. It is how long the
	// other sentinels wait after the leader has died.
	LeaderSessionTTL = 5 * time.Second

	// ShutdownCheckpointTimeout is how long a keeper waits for its master's shutdown checkpoint in a
	// switchover, before it reports a failure.
	ShutdownCheckpointTimeout = 5 * time.Second

	// SwitchoverShutdownTimeout is how long the leading sentinel waits for that report.
	SwitchoverShutdownTimeout = ShutdownCheckpointTimeout + 2*time.Second
)

package cluster

import "time"

// This file has the timeouts on which several processes must agree. Those that an operator sets, such as proxyTimeout,
// failInterval and sleepInterval, are fields of the cluster spec (spec_table.go), so that all processes read the same
// value.

// A proxy's lease. The proxy stops forwarding when its lease ends, and the others wait for that before there is another
// master. These are the timeouts on which safety depends.
const (
	// LeaseDuration is how long a proxy may forward after it has sent a request that every keeper granted, or after a
	// check that publishes this length (protocol.md L1, L3). Any other check gives a lease of proxyTimeout. The sentinel
	// waits for the published length and its ClockMargin (S4).
	LeaseDuration = 3 * time.Second

	// GrantWait is how long a keeper assumes that a lease from its grant lasts: LeaseDuration and its ClockMargin
	// (protocol.md L5).
	GrantWait = LeaseDuration + minClockMargin

	minClockMargin = 500 * time.Millisecond
)

// The read lease of directClients (protocol.md L9). Safety depends on these too.
const (
	// ReadLease is how long a master answers after it has written a record that its listed standbys have confirmed. The
	// commit guard has the same constant.
	ReadLease = 2 * time.Second

	// ReadLeaseWait is how long after its last confirmation a standby is not promoted: ReadLease and its ClockMargin.
	ReadLeaseWait = ReadLease + minClockMargin
)

// ClockMargin returns how much two clocks may diverge over d, with a reserve (protocol.md C2).
func ClockMargin(d time.Duration) time.Duration { return max(minClockMargin, d/20) }

// LegacyProxyTimeout returns how long the sentinel assumes that a silent proxy of 0.17 with that proxyTimeout forwards
// clients. Such a proxy reads the cluster data before it publishes, and its timeout starts only at the end of its check
// (protocol.md S4).
func LegacyProxyTimeout(proxyTimeout time.Duration) time.Duration {
	return max(2*proxyTimeout, proxyTimeout+10*time.Second)
}

// ProxyInfoTTL returns the TTL of the info of a proxy with that proxyTimeout. The info must outlive the proxy's lease,
// because a sentinel of 0.17 doesn't wait for a proxy without one (protocol.md P6).
func ProxyInfoTTL(proxyTimeout time.Duration) time.Duration { return max(2*proxyTimeout, MinInfoTTL) }

// MaxPositionAge returns for how long a master may have served after a position from which a lag is measured. That is
// proxyTimeout, unless positions are reported less often.
func (s Settings) MaxPositionAge() time.Duration {
	return max(s.ProxyTimeout.Duration, 2*s.SleepInterval.Duration)
}

// ReportTimeout returns how long a running keeper may take to publish a current report, if each store call may take
// storeTimeout. The sentinels use it in place of a shorter failInterval.
func (s Settings) ReportTimeout(storeTimeout time.Duration) time.Duration {
	return 2*s.SleepInterval.Duration + storeTimeout
}

// Sessions in the store.
const (
	// MinInfoTTL is the shortest TTL of the lease of a process's info, as in 0.17.
	MinInfoTTL = 20 * time.Second

	// LeaderSessionTTL is the TTL of a sentinel's session in the leader election, unless its store timeout is
	// longer. It is how long the other sentinels wait after the leader has died.
	LeaderSessionTTL = 5 * time.Second
)

// The phases of a switchover.
const (
	// MaxHookTimeout is the longest time for which a proxy may run a hook, and for which the leader waits for it.
	MaxHookTimeout = 20 * time.Second

	// DrainTimeout is how long the proxies have for the responses to the requests that they have forwarded.
	DrainTimeout = time.Second

	// LeaderStepDelay is how long after the timeout of a phase a proxy still expects the leader's next step.
	LeaderStepDelay = time.Second

	// ShutdownCheckpointTimeout is how long a keeper waits for its master's shutdown checkpoint in a
	// switchover, before it reports a failure.
	ShutdownCheckpointTimeout = 5 * time.Second

	// SwitchoverShutdownTimeout is how long the leading sentinel waits for that report, unless the keeper
	// keeps reporting that the shutdown is in progress.
	SwitchoverShutdownTimeout = ShutdownCheckpointTimeout + 2*time.Second
)

// LeaderPhaseTimeout returns how long the leader waits for the proxies in the phase Pausing or Draining.
func (s *Switchover) LeaderPhaseTimeout() time.Duration { return s.Timeout + s.Margin }

// ProxyPhaseTimeout returns how long a proxy waits for the leader to end that phase, before it resumes its clients'
// requests by itself.
func (s *Switchover) ProxyPhaseTimeout() time.Duration {
	const (
		// A slow store delays the leader three times: when it reads its own write, waits for the proxies, and writes
		// the next step.
		margins = 3
		// The Margin is limited, because the clients' requests are held meanwhile.
		maxMargin = 20 * time.Second
	)
	return min(s.Timeout, MaxHookTimeout) + LeaderStepDelay + margins*min(s.Margin, maxMargin)
}

// MinSuspicionGap is the time between two suspicions of a keeper against a master whose keeper has exited. Another
// process must notice the master's answer within that time to refute the suspicion (protocol.md D2, D3).
const MinSuspicionGap = 50 * time.Millisecond

// The defaults of silenceTimeout. A needless failover can lose commits only with asynchronous replication.
const (
	synchronousSilenceTimeout  = 3 * time.Second
	asynchronousSilenceTimeout = 8 * time.Second
)

// EffectiveSilenceTimeout returns silenceTimeout, or its default if it is 0. An operator who has raised failInterval
// has asked for a slower failover, so that is the default then.
func (s Settings) EffectiveSilenceTimeout() time.Duration {
	switch {
	case s.SilenceTimeout.Duration != 0:
		return s.SilenceTimeout.Duration
	case s.FailInterval.Duration > defaultFailInterval:
		return s.FailInterval.Duration
	case s.SynchronousReplication:
		return synchronousSilenceTimeout
	default:
		return asynchronousSilenceTimeout
	}
}

// TestCommitTimeout is how long a test commit may make no progress before the keeper reports that commits have stalled
// (protocol.md F5).
const TestCommitTimeout = 3 * time.Second

// CommitsStalledDelay returns how long the sentinel waits after that report: for the rest of failInterval, and at least
// for half of it.
func (s Settings) CommitsStalledDelay() time.Duration {
	return max(s.FailInterval.Duration-TestCommitTimeout, s.FailInterval.Duration/2)
}

// HangTimeout returns how long after its beginning a hang that nothing explains causes a failover, with fastFailover
// and synchronous replication. The master's keeper reports it HangConfirmation earlier.
func (s Settings) HangTimeout() time.Duration {
	return max(s.FailInterval.Duration/3, TestCommitTimeout, s.EffectiveSilenceTimeout())
}

// HangConfirmation is how long the sentinel waits after that report, so that the keeper can withdraw it.
const HangConfirmation = time.Second

// OverloadTimeout is how long a master may make no progress while its disk may only be saturated, or while it lacks
// processor time. It is five minutes, unless failInterval is below its default (protocol.md F5).
func (s Settings) OverloadTimeout() time.Duration {
	return 15 * min(s.FailInterval.Duration, defaultFailInterval)
}

// Cooldown is how long the master stays after it was moved for a cause that may recur on its successor, and how long a
// crash counts toward the next crash (protocol.md F2).
const Cooldown = 10 * time.Minute

// ConvergenceCalls is the number of consecutive store calls that a keeper needs to start, stop or promote its
// instance, and to report that. Each of the steps begins with several reads.
const ConvergenceCalls = 30

// StoreDelay returns the margin by which a timeout must grow if so many consecutive store calls each take that latency.
// An ordinary latency needs no margin (protocol.md C9).
func StoreDelay(latency time.Duration, calls int) time.Duration {
	const ordinaryLatency = 200 * time.Millisecond
	return time.Duration(calls) * max(0, latency-ordinaryLatency)
}

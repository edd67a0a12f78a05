package reconcile

import "stolon/internal/mono"

// IsolationDeadline returns when a master counts as isolated if nothing changes, or zero for never. An outage of the
// store alone, or of a standby alone, never makes it isolated.
func IsolationDeadline(in Input) mono.Time {
	since := in.Observed.UnconfirmedSince
	if in.Data == nil || in.paused() || !in.Observed.RunsAsPrimary() || since.IsZero() {
		return 0
	}
	// A proxy holds its clients for as long, so an earlier stop would end sessions that could have continued (L8).
	return max(since, in.UpToDateAt).Add(in.Data.Cluster.Spec.Settings().ProxyTimeout.Duration)
}

// StopIfIsolated returns the step for a master that has lost both the store and its synchronous standbys, or nil.
//
// Such a master may have been replaced. It acknowledges nothing, but clients that bypass the proxies would read stale
// rows, and their commits would wait for ever instead of moving to the new master (protocol.md K51). A proxy that still
// has a lease for it proves that there is no other master. The step applies only if the store doesn't answer a read.
func StopIfIsolated(in Input, servesProxy bool) Step {
	if deadline := IsolationDeadline(in); deadline.IsZero() || in.Now < deadline || servesProxy {
		return nil
	}
	step := stop(in, Because("it has reached neither the store nor its synchronous standbys for proxyTimeout"))
	step.Isolated = true
	return step
}

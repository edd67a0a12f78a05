package cluster

// Verdicts are those conclusions of the leading sentinel that the cluster data doesn't record. They are for display:
// no decision depends on them. They contain no times or positions, so they don't change while the cluster is idle.
type Verdicts struct {
	// SilentKeepers and SilentProxies have the sorted UIDs of the processes whose heartbeats are overdue.
	SilentKeepers []string `json:"silentKeepers,omitempty"`
	SilentProxies []string `json:"silentProxies,omitempty"`

	// Master is the UID of the DB that Candidates could replace; "" while the cluster is initializing.
	Master string `json:"master,omitempty"`
	// Candidates has the UIDs of the keepers that could take over if the master failed now, the best first. It
	// disregards a pause.
	Candidates []string `json:"candidates,omitempty"`
	// WhyNoCandidate is set if there is a Master, but no Candidates.
	WhyNoCandidate string `json:"whyNoCandidate,omitempty"`
	// SwitchoverRefusals says why "stolonctl switchover --force" would be refused, by the value of --to. UnforcedRefusal
	// says why any switchover without --force would be.
	SwitchoverRefusals map[string]string `json:"switchoverRefusals,omitempty"`
	UnforcedRefusal    string            `json:"unforcedRefusal,omitempty"`
}

package cluster

// Verdicts are those conclusions of the leading sentinel that the cluster data doesn't record. They are for display:
// no decision depends on them. They contain no times or positions, so they don't change while the cluster is idle.
type Verdicts struct {
	// SilentKeepers and SilentProxies have the sorted UIDs of the processes whose heartbeats are overdue.
	SilentKeepers []string `json:"silentKeepers,omitempty"`
	SilentProxies []string `json:"silentProxies,omitempty"`

	// Master is the UID of the DB that the following fields are about; "" while the cluster is initializing.
	Master string `json:"master,omitempty"`
	// ReportedOutage is the result of View.ReportedOutage when the verdicts were reached. The verdicts are outdated as
	// soon as the store yields another result. If the leader hangs, they stay outdated until another sentinel leads.
	ReportedOutage Outage `json:"reportedOutage,omitempty"`
	// Outage says why no client is served. NeedsOperator is true if no process can end the outage.
	Outage        Outage `json:"outage,omitempty"`
	NeedsOperator bool   `json:"needsOperator,omitempty"`

	// Cause is why the master should be replaced, or "". Waiting, unless "", is why the master stays for now. Both
	// disregard a pause.
	Cause   string `json:"cause,omitempty"`
	Waiting string `json:"waiting,omitempty"`
	// KeptWithoutKeeper is true if the master's keeper is silent, but the master stays for as long as it serves clients.
	KeptWithoutKeeper bool `json:"keptWithoutKeeper,omitempty"`

	// Candidates has the UIDs of the keepers that could take over if the master failed now, the best first. It
	// disregards a pause.
	Candidates []string `json:"candidates,omitempty"`
	// WhyNoCandidate is set if there is a Master, but no Candidates.
	WhyNoCandidate string `json:"whyNoCandidate,omitempty"`
	// LastResort is the UID of the keeper that "stolonctl failkeeper --force" would elect although it GivesWrongResults.
	// It is set only if there are no Candidates.
	LastResort string `json:"lastResort,omitempty"`
	// SuccessorWarning says why clients would not be served after a failover to the first candidate, or is "".
	SuccessorWarning string `json:"successorWarning,omitempty"`
	// ConnectionsTested is the ID of the OpTestConnections whose results these verdicts include, or "".
	ConnectionsTested string `json:"connectionsTested,omitempty"`
	// SwitchoverRefusals says which switchovers and demotions would be refused. It disregards a pause.
	SwitchoverRefusals RefusalsByTarget `json:"switchoverRefusals,omitzero"`
	// Reinit says for each keeper with a standby whether "stolonctl reinit" would be accepted. It disregards a pause.
	Reinit map[string]ReinitVerdict `json:"reinit,omitempty"`
}

// ReinitVerdict says how the leading sentinel would answer a request to reinitialize a standby.
type ReinitVerdict string

// The values of ReinitVerdict.
const (
	ReinitAccepted      ReinitVerdict = "accepted"
	ReinitOfLastStandby ReinitVerdict = "lastStandby" // the request is accepted only with --last-standby
	ReinitImpossible    ReinitVerdict = "impossible"
)

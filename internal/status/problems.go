package status

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
)

// statusChecks find the problems of an initialized cluster, the most serious first.
var statusChecks = []func(*builder) []event.Problem{
	pauseProblems,
	masterProblems,
	loginProblems,
	blockedWrites,
	upstreamProblems,
	standbyProblems,
	slotProblems,
	stalledStages,
	proxyProblems,
	leaderProblems,
	stalledProvisioning,
	archiveProblems,
	subscriptionProblems,
	storeMemberProblems,
	certificateProblems,
}

// findProblems returns all problems of the cluster.
func findProblems(b *builder) []event.Problem {
	var problems []event.Problem
	if b.isInitialized() {
		for _, check := range statusChecks {
			problems = append(problems, check(b)...)
		}
	} else {
		problems = stalledProvisioning(b)
	}

	for _, p := range b.Sentinels[b.Leader].Problems {
		// blockedWrites has the master's latest report.
		duplicate := p.Code == event.WritesBlocked || event.Contains(problems, p.Code)
		if !duplicate {
			p.Severity = max(p.Severity, event.Warning)
			problems = append(problems, p)
		}
	}

	master, _ := b.report.masterKeeper()
	for _, p := range recordedProblems(b) {
		if p.Code == event.NoLogin && b.reportOf(master).Login.Failure == cluster.LoginRejected {
			p = b.withMasterMove(p, master)
		}
		problems = append(problems, p)
	}
	return problems
}

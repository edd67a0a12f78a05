//go:build integration

package workloads

import (
	"fmt"
	"regexp"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
	"stolon/tests/lib/harness"
)

const (
	// minOutage is the shortest time without a commit that may be called an outage.
	minOutage = 2 * time.Second
	// reportDelay is how long the status may still show an outage that has ended. That is two sleepIntervals: the
	// keeper reports the end with its next heartbeat, and the leader then publishes its verdict.
	reportDelay = 10 * time.Second
	// maxSlowCommit is how long a wait may be reported as slow commits. After failInterval it is an outage.
	maxSlowCommit = 20*time.Second + reportDelay
)

// A timeline compares what the status has reported with what clients have experienced.
type timeline struct {
	began time.Time
	// hasWriter reports that a client tries to commit all the time, until clientsEndedAt. Otherwise a time without
	// commits proves nothing.
	hasWriter      bool
	clientsEndedAt time.Time

	commits []time.Time
	reports []statusSample
}

type statusSample struct {
	at time.Time
	status.Status
	commitStage cluster.Stage // as the master's keeper reports it
}

func (s statusSample) showsOutage() bool {
	return s.Condition != status.Healthy && s.Condition != status.Impaired
}

// findings returns the first finding of each kind.
func (l timeline) findings() (found []finding) {
	add := func(kind findingKind, r statusSample, detail string) {
		if !slices.ContainsFunc(found, func(f finding) bool { return f.kind == kind }) {
			found = append(found, finding{kind, fmt.Sprintf("%s %s", clock(r.at), detail)})
		}
	}

	var outageShownAt, slownessShownAt time.Time
	for _, r := range l.reports {
		if r.showsOutage() {
			outageShownAt = r.at
		}
		if event.Contains(r.Problems, event.CommitsSlow) {
			slownessShownAt = r.at
		}
		lastCommit := l.lastCommitBefore(r.at)
		isWriting := l.hasWriter && (l.clientsEndedAt.IsZero() || r.at.Before(l.clientsEndedAt))

		// A switchover interrupts clients for less than minOutage.
		isInterruption := r.Outage == cluster.OutageFenced || r.Outage == cluster.OutageNotEnabled
		if r.showsOutage() && !isInterruption && l.longestGap(r.at.Add(-reportDelay), r.at) < minOutage {
			add(falseOutage, r, r.Summary)
		}
		waited := r.at.Sub(lastCommit)
		isReported := outageShownAt.After(lastCommit) || (slownessShownAt.After(lastCommit) && waited < maxSlowCommit)
		if isWriting && waited > harness.MaxUnreportedOutage && !isReported {
			add(unreportedOutage, r, fmt.Sprintf("no commit since %s: %s The commit stage is %+v",
				clock(lastCommit), r.Summary, r.commitStage))
		}
		// After failInterval without a commit, the operator is offered the choice of another master.
		mayOfferFailover := event.Contains(r.Problems, event.CommitsFail) && r.commitStage.Idle >= 20*time.Second
		if advice := harmfulAdviceIn(r.Status); advice != "" && !mayOfferFailover {
			add(harmfulAdvice, r, advice)
		}
	}
	return found
}

// lastCommitBefore returns the time of that commit, or the beginning if there is none.
func (l timeline) lastCommitBefore(t time.Time) time.Time {
	if i, _ := slices.BinarySearchFunc(l.commits, t, time.Time.Compare); i > 0 {
		return l.commits[i-1]
	}
	return l.began
}

// longestGap returns the longest time without a commit that overlaps the interval, and counts it up to its end.
func (l timeline) longestGap(from, to time.Time) (longest time.Duration) {
	previous := l.lastCommitBefore(from)
	first, _ := slices.BinarySearchFunc(l.commits, from, time.Time.Compare)
	for _, commit := range l.commits[first:] {
		if commit.After(to) {
			break
		}
		longest = max(longest, commit.Sub(previous))
		previous = commit
	}
	return max(longest, to.Sub(previous))
}

// currentOutage returns the last report, and for how long the reports have shown an outage.
func (l timeline) currentOutage() (last statusSample, lasted time.Duration) {
	for _, r := range slices.Backward(l.reports) {
		if !r.showsOutage() {
			break
		}
		last = l.reports[len(l.reports)-1]
		lasted = last.at.Sub(r.at)
	}
	return last, lasted
}

// disruptiveCommand matches the commands that disconnect clients or discard data.
var disruptiveCommand = regexp.MustCompile(`stolonctl (failkeeper|switchover|restart|reinit|removekeeper|init)\b`)

// harmfulAdviceIn returns a remedy that would do harm to a cluster without a fault, or "".
func harmfulAdviceIn(report status.Status) string {
	for _, problem := range report.Problems {
		for _, action := range problem.Remedy {
			if action.LastResort || disruptiveCommand.MatchString(action.Command) {
				return fmt.Sprintf("%s: %s: %s", problem.Text, action.Do, action.Command)
			}
		}
	}
	return ""
}

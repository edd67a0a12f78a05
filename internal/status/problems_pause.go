package status

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
)

// pauseProblems reports a pause, and the processes that ignore it because of their version.
func pauseProblems(b *builder) []event.Problem {
	if b.Pause == nil {
		return nil
	}

	remaining := ""
	if !b.Pause.Until.IsZero() {
		remaining = " and remains paused for another " + FormatDuration(max(0, b.Pause.Until.Sub(b.Now)))
	}
	age := FormatDuration(max(0, b.Now.Sub(b.Pause.Since)))
	problems := []event.Problem{event.ClusterPaused.Problem(age, b.Pause.By, remaining)}

	var ignoring []string
	for _, uid := range cluster.SortedKeys(b.Sentinels) {
		if !b.Sentinels[uid].Protocol.IsExtended() {
			ignoring = append(ignoring, "sentinel "+uid)
		}
	}
	for _, uid := range cluster.SortedKeys(b.Keepers) {
		if info := b.Keepers[uid]; !info.Stopping && !info.Protocol.IsExtended() {
			ignoring = append(ignoring, "keeper "+uid)
		}
	}
	if len(ignoring) > 0 {
		problems = append(problems, event.PauseIgnored.Problem(commaList(ignoring), plural(len(ignoring), "runs", "run")))
	}
	return problems
}

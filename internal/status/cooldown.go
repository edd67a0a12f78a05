package status

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"stolon/internal/cluster"
)

// Cooldowns has the end time of each cooldown that is in effect. During a cooldown, the leading sentinel doesn't move
// the master again for the same cause.
type Cooldowns map[cluster.CooldownCause]time.Time

// cooldownsOf returns the stored cooldowns that have not ended by now.
func cooldownsOf(stored cluster.ClusterStatus, now time.Time) Cooldowns {
	lasting := maps.Clone(stored.Cooldowns)
	maps.DeleteFunc(lasting, func(cause cluster.CooldownCause, _ time.Time) bool { return !stored.InCooldown(cause, now) })
	return lasting
}

// notes returns a line of the status for each cooldown.
func (c Cooldowns) notes(now time.Time, moveCommand string) []string {
	var notes []string
	for _, cause := range slices.Sorted(maps.Keys(c)) {
		why := "for crashes"
		switch cause {
		case cluster.CooldownUnreachable:
			why = "because proxies can't reach it"
		case cluster.CooldownRollback:
			why = "by a switchover for crashes, because the last one was rolled back"
		}
		notes = append(notes, fmt.Sprintf("Cooldown: for another %s, the master is not moved again %s. "+
			"To move it: %s", FormatDuration(c[cause].Sub(now)), why, moveCommand))
	}
	return notes
}

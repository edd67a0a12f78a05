package status

import "stolon/internal/event"

// missingCommitGuard reports an instance of a synchronous cluster that runs without the commit guard. That includes
// standbys, because a promotion doesn't restart them.
func missingCommitGuard(b *builder, k Keeper) []event.Problem {
	if !b.settings.Synchronous() || !k.IsServing() || !b.Keepers[k.UID].Checkup.LacksCommitGuard() {
		return nil
	}

	p := event.NoCommitGuard.Problem(k.UID)
	p.Remedy = append(b.restart(k), p.Remedy...)
	return []event.Problem{p}
}

// SynchronousPromise says what a failover of a synchronous cluster loses.
func SynchronousPromise(masterLacksCommitGuard bool) string {
	if masterLacksCommitGuard {
		return "The master has no commit guard, so commits whose wait for a standby was cancelled may be lost."
	}
	return "No acknowledged commit is lost."
}

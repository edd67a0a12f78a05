package status

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
)

// missingCommitGuard reports an instance of a synchronous cluster that runs without the commit guard. That includes
// standbys, because a promotion doesn't restart them.
func missingCommitGuard(b *builder, k Keeper) []event.Problem {
	if !b.settings.Synchronous() || !k.IsServing() || !b.Keepers[k.UID].Checkup.LacksCommitGuard() {
		return nil
	}

	problem := event.NoCommitGuard.Problem(k.UID)
	if obstacle := b.Keepers[k.UID].Checkup.CommitGuardObstacle; obstacle != "" {
		problem.Remedy = []event.Action{{Do: "a restart alone doesn't load it, because " + cluster.Printable(obstacle)}}
		return []event.Problem{problem}
	}
	return []event.Problem{problem.With(b.restart(k)...)}
}

// SynchronousPromise says what a failover of a synchronous cluster loses. master is nil if the master's keeper has
// published no checkup, or its info has expired.
func SynchronousPromise(pgParameters map[string]string, master *cluster.Checkup) string {
	switch commit, isLowered := loweredCommit(pgParameters); {
	case isLowered:
		return "Acknowledged commits may be lost, because synchronous_commit is " + commit + "."
	case master != nil && master.Pglogical:
		return "Rows that pglogical has applied may be lost, because it confirms them without waiting for a standby."
	case master.HasCommitGuard() && len(master.AsyncCommits) > 0:
		return "No acknowledged commit is lost, except where synchronous_commit is lowered, as for " +
			master.AsyncCommits[0].Object + "."
	case master.HasCommitGuard():
		return "No acknowledged commit is lost."
	case master.LacksCommitGuard():
		return "The master has no commit guard, so commits whose wait for a standby was cancelled may be lost."
	}
	return "Commits whose wait for a standby was cancelled may be lost, unless the master has the commit guard."
}

package status

import (
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

var upgradePhases = map[cluster.UpgradePhase]string{
	cluster.UpgradeChecking:  "the keepers are checking their hosts, and clients are served",
	cluster.UpgradeStopping:  "the master is writing a checkpoint and shutting down",
	cluster.UpgradeRunning:   "pg_upgrade is running; clients wait",
	cluster.UpgradeStarting:  "the new version is starting; clients wait",
	cluster.UpgradeServed:    "the new version serves clients; rebuilding the standbys, and analyzing",
	cluster.UpgradeFinishing: "the keepers are removing data that is no longer needed",
}

// DescribeUpgrade says what an upgrade is doing, as a clause.
func DescribeUpgrade(u *cluster.Upgrade) string {
	if u.Abort != "" && u.Phase != cluster.UpgradeFinishing {
		return fmt.Sprintf("returning to PostgreSQL %d; clients wait", u.From)
	}
	return upgradePhases[u.Phase]
}

// UpgradeNote describes the cluster's upgrade, and what the operator can do next. cd.Upgrade() must not be nil.
func UpgradeNote(cd *cluster.ClusterData) string {
	u := cd.Upgrade()
	if u.Phase == cluster.UpgradeFinishing {
		return "An upgrade ends when each keeper has removed the data that is no longer needed. " +
			"If one is down, start or remove it."
	}
	if u.Phase != cluster.UpgradeServed || u.Abort != "" {
		return fmt.Sprintf("An upgrade to PostgreSQL %d is in progress: %s.", u.To, DescribeUpgrade(u))
	}
	return fmt.Sprintf("PostgreSQL was upgraded to %d, and %s keeps the data of %d. "+
		"To delete that: stolonctl upgrade --finish. To return to it: %s",
		u.To, u.Fallback, u.From, RollbackCommand(cd))
}

// RollbackCommand returns the command that rolls an upgrade back, with the safest --writes that the spec allows.
func RollbackCommand(cd *cluster.ClusterData) string {
	const command = "stolonctl upgrade --rollback"
	switch settings := cd.Cluster.Spec.Settings(); {
	case !settings.Synchronous():
		return command
	case settings.MinSynchronousStandbys == 0:
		return command + " --writes asynchronous"
	}
	return command + " --writes wait"
}

// isInterruptedByUpgrade reports whether an upgrade has stopped the master on purpose, or is stopping it.
func (b *builder) isInterruptedByUpgrade() bool {
	u := b.Data.Upgrade()
	isStopping := u.In(cluster.UpgradeStopping) && b.Switchover != nil && b.Switchover.Phase != cluster.Preparing
	return u.HoldsMaster() || isStopping
}

// subscriptionProblems reports the subscriptions that an upgrade has stopped, until they are repaired.
func subscriptionProblems(b *builder, master Keeper) []event.Problem {
	checkup := b.Keepers[master.UID].Checkup
	if checkup == nil {
		return nil
	}
	var problems []event.Problem
	for _, name := range checkup.StoppedSubscriptions {
		problems = append(problems, event.SubscriptionStopped.Problem(name))
	}
	return problems
}

package ctl

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
	"stolon/internal/status/live"
)

func newFailKeeperCommand(e *env) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:               "failkeeper <keeper uid>",
		SuggestFor:        []string{"failover"},
		Short:             "treat a keeper as failed once, so that another keeper becomes the master",
		Example:           examples("stolonctl failkeeper --dry-run keeper1", "stolonctl failkeeper keeper1"),
		ValidArgsFunction: keeperNames(e, allKeepers),
		RunE:              e.withStore(1, func(e *env, args []string) error { return runFailKeeper(e, args, force) }),
	}
	cmd.Flags().BoolVarP(&e.yes, "yes", "y", false, "no effect: as in 0.17, the command asks for no confirmation")
	cmd.Flags().BoolVar(&force, "force", false, "replace a working asynchronous master even if that loses commits, "+
		"and any master even if the only successor would give wrong results")
	cmd.Flags().BoolVar(&e.dryRun, "dry-run", false, "only show what would happen")
	return cmd
}

func runFailKeeper(e *env, args []string, force bool) error {
	uid, err := keeperArg(args)
	if err != nil {
		return err
	}
	if err := e.checkNotPaused(); err != nil {
		return err
	}

	s, _ := e.loadSnapshot() // after an error the keeper is unknown, and failKeeper reports the error as in 0.17
	if !force && hasCommitsToLose(s, uid) {
		if s, err = awaitCatchUp(e, s, uid); err != nil {
			return err
		}
	}
	lossless := !force && hasCommitsToLose(s, uid)
	if s.Status.Master == uid && s.Status.Outage == cluster.NoOutage {
		s = e.testConnections(s, "", !e.dryRun)
	}
	keeper, failover := s.Status.Keeper(uid), s.Status.Failover
	if keeper.UID == "" && e.dryRun {
		return fmt.Errorf(`keeper doesn't exist, or the state of the cluster is unknown: %q; see "stolonctl status"`, uid)
	}
	if keeper.UID == "" {
		return failKeeper(e, uid, !force, force)
	}

	if s.Status.Verdicts == status.Leaderless {
		failover = status.Failover{} // the next leader finds the mark, and decides
	}
	if force && failover.LastResort != "" {
		failover = status.Failover{Successor: failover.LastResort}
	}
	plan := actionPlan{
		effect: failKeeperEffect(keeper, failover),
		prompt: promptNever,
		apply: func() error {
			err := failKeeper(e, uid, lossless, force)
			if err != nil || !lossless || failover.Impossible || e.checkLeader() != nil {
				return err
			}
			return awaitFailover(e, uid, s.State.Data.Cluster.Spec.Settings())
		},
	}
	if keeper.Role == status.Master && !failover.Impossible {
		plan.effect += " " + failKeeperRisk(s, lossless)
		if failover.Warning != "" {
			plan.effect += fmt.Sprintf(" If %s takes over without the old master, %s.", failover.Successor, failover.Warning)
		}
		plan.move = &masterMove{snapshot: s, urgent: true}
	}
	if e.dryRun {
		e.warnIfNoSentinel()
	}
	return e.runPlan(plan)
}

// failKeeper marks the keeper as failed. lossless and unsound are the mark's ForceFailLossless and ForceFailUnsound.
func failKeeper(e *env, uid string, lossless, unsound bool) error {
	err := e.updateKeeper(uid, event.FailkeeperRequested, func(cd *cluster.ClusterData) error {
		cd.Keepers[uid].Status.ForceFail = true
		cd.Keepers[uid].Status.ForceFailLossless = lossless
		cd.Keepers[uid].Status.ForceFailUnsound = unsound
		return nil
	})
	if err != nil {
		return err
	}
	e.notef("keeper %s is marked as failed; \"stolonctl status\" shows the outcome\n", uid)
	e.warnIfNoSentinel()
	return nil
}

// failKeeperRisk says whether the replacement of the master may lose commits, and names the safer command.
func failKeeperRisk(s live.Snapshot, lossless bool) string {
	switch {
	case s.Status.StandbyCluster:
		return "This is a standby cluster, so it has no commits of its own to lose."
	case s.State.Data.Master().Spec.SynchronousReplication:
		parameters := s.State.Data.Cluster.Spec.Settings().PGParameters
		return status.SynchronousPromise(parameters, s.State.Keepers[s.Status.Master].Checkup) +
			` If the master works, use "stolonctl switchover" instead, which first makes sure that the other keeper can ` +
			"take over."
	case lossless:
		return `The master works, so it is replaced only once a standby has caught up. "stolonctl switchover" also ` +
			"makes sure that the other keeper can serve clients."
	}

	risk := "Replication is asynchronous, so ACKNOWLEDGED COMMITS MAY BE LOST: the other keeper takes over even if " +
		"it doesn't receive the master's last WAL."
	if lacking := s.Status.Failover.LossBytes; lacking > 0 {
		risk += " According to the last reports, that keeper lacks " + status.FormatBytes(lacking) + "."
	}
	return risk + ` If the master works, use "stolonctl switchover" instead, which loses no commit.`
}

// failKeeperEffect describes what happens if the keeper is marked as failed.
func failKeeperEffect(k status.Keeper, failover status.Failover) string {
	switch {
	case k.Role == status.Spare:
		return fmt.Sprintf("Keeper %s has no PostgreSQL, so nothing will change.", k.UID)
	case k.Role != status.Master && k.Sync == status.SyncStandby:
		return fmt.Sprintf("Keeper %s has a synchronous standby. Another standby takes its place, if there is one. "+
			"The master doesn't change.", k.UID)
	case k.Role != status.Master:
		return fmt.Sprintf("Keeper %s has a standby for which no commit waits, so the master's clients notice nothing.",
			k.UID)
	case failover.LastResort != "":
		return fmt.Sprintf("Keeper %s has the master, and nothing will change without --force, because %s.",
			k.UID, failover.Why)
	case failover.Impossible:
		return fmt.Sprintf("Keeper %s has the master, and no keeper can take over, so nothing will change: %s.",
			k.UID, failover.Why)
	case len(failover.Candidates) > 1: // their order changes with each WAL record that they receive
		return fmt.Sprintf("Keeper %s has the master. One of %s takes over, and clients are disconnected.",
			k.UID, strings.Join(failover.Candidates, ", "))
	default:
		return fmt.Sprintf("Keeper %s has the master. %s takes over, and clients are disconnected.",
			k.UID, cmp.Or(failover.Successor, "If possible, another keeper"))
	}
}

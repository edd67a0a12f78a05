package ctl

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
	"stolon/internal/status/live"
)

func newRemoveKeeperCommand(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "removekeeper <keeper uid>",
		Short:             "remove a keeper from the cluster, unless it has the master",
		Example:           examples("stolonctl removekeeper keeper1"),
		ValidArgsFunction: keeperNames(e, exceptMaster),
		RunE:              e.withStore(1, runRemoveKeeper),
	}
}

// runRemoveKeeper deletes the keeper and its DB from the cluster data. A keeper that still runs registers again,
// and gets a new DB.
func runRemoveKeeper(e *env, args []string) error {
	uid, err := keeperArg(args)
	if err != nil {
		return err
	}

	s, _ := e.loadSnapshot() // removeKeeper reports any error as in 0.17
	plan := actionPlan{prompt: promptNever, apply: func() error { return removeKeeper(e, uid) }}
	if k := s.Status.Keeper(uid); k.Role == status.Standby && checkRemovable(s.State.Data, uid) == nil {
		plan.effect = removalEffect(k)
		warnOfRemoval(e, s, k)
	}
	return e.runPlan(plan)
}

// removalEffect describes what happens to a standby and its data when its keeper is removed.
func removalEffect(k status.Keeper) string {
	if k.IsAbsent() {
		return fmt.Sprintf("The standby of keeper %s leaves the cluster, and the master no longer keeps WAL for it. "+
			"Its data stays on its disk.", k.UID)
	}
	return fmt.Sprintf("Keeper %s is running, so it stops its standby, registers again, and is resynchronized with "+
		"the master. To remove it permanently, stop it first.", k.UID)
}

// warnOfRemoval warns if the cluster depends on the standby of keeper k.
func warnOfRemoval(e *env, s live.Snapshot, k status.Keeper) {
	if slices.Equal(s.Status.Failover.Candidates, []string{k.UID}) {
		e.warnf("keeper %s is the only one that could take over from the master now", k.UID)
	}
	if master := s.Status.Keeper(s.Status.Master); master.IsAbsent() {
		e.warnf("the master's keeper, %s, is not running, so keeper %s may have commits that no other standby has",
			master.UID, k.UID)
	}

	without := s.State.Data.Clone()
	delete(without.DBs, without.DBOf(k.UID).UID)
	delete(without.Keepers, k.UID)
	if without.Master() != nil && without.LowersAutomaticMinimum() {
		e.warnf("minSynchronousStandbys falls to 0 without this keeper, so that writes continue while there is no " +
			"standby, and are then on a single disk")
	} else if shortage := standbyShortage(without, without.Cluster.Spec.Settings()); shortage != "" {
		e.warnf("ALL WRITES WAIT without this keeper, %s", shortage)
	}
}

func removeKeeper(e *env, uid string) error {
	err := e.updateKeeper(uid, event.RemovekeeperRequested, func(cd *cluster.ClusterData) error {
		if err := checkRemovable(cd, uid); err != nil {
			return err
		}
		if db := cd.DBOf(uid); db != nil {
			delete(cd.DBs, db.UID)
		}
		delete(cd.Keepers, uid)
		return nil
	})
	if err != nil {
		return err
	}
	e.notef("removed keeper %s from the cluster\n", uid)
	return nil
}

// checkRemovable returns why the keeper must stay in the cluster, or nil.
func checkRemovable(cd *cluster.ClusterData, uid string) error {
	if cd.Upgrade().NeedsKeeper(uid) {
		return fmt.Errorf(`keeper %s has data that the upgrade needs; run "stolonctl upgrade --finish" or %q first`,
			uid, status.RollbackCommand(cd))
	}
	if db := cd.DBOf(uid); db != nil && db.UID == cd.Cluster.Status.Master {
		return errors.New("keeper assigned db is the current cluster master db. " + // as in 0.17
			`Run "stolonctl switchover" first, so that another one becomes master; ` +
			`if this one is dead, "stolonctl status" shows which keeper takes over`)
	}
	return nil
}

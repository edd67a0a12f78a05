package ctl

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func newRemoveKeeperCommand(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "removekeeper <keeper uid>",
		Short:             "remove a keeper and its DB from the cluster, unless it has the master",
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

	return e.updateKeeper(uid, event.RemovekeeperRequested, func(cd *cluster.ClusterData) error {
		if u := cd.Upgrade(); u != nil && u.Phase != cluster.UpgradeFinishing {
			if uid == u.Fallback || (uid == u.Master.KeeperUID && u.HoldsMaster()) {
				return fmt.Errorf(`keeper %s has data that the upgrade needs; run "stolonctl upgrade --finish" or `+
					`"stolonctl upgrade --rollback" first`, uid)
			}
		}
		if db := cd.DBOf(uid); db != nil {
			if db.UID == cd.Cluster.Status.Master {
				return errors.New("keeper assigned db is the current cluster master db. " + // as in 0.17
					`Run "stolonctl switchover" first, so that another one becomes master; ` +
					`if this one is dead, "stolonctl status" shows which keeper takes over`)
			}
			delete(cd.DBs, db.UID)
		}
		delete(cd.Keepers, uid)
		return nil
	})
}

package ctl

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/report"
	"stolon/internal/store"
)

func (c *ctl) removekeeper() *cobra.Command {
	var yes, stop bool
	cmd := c.onKeeper(event.RemovekeeperRequested, "removekeeper", "remove a keeper and its DB from the cluster, unless it has the master", func(st *store.Client, uid string) (func() string, bool, error) {
		nothing := func() string { return "" }
		k, _ := c.keeperNow(st, uid)
		switch {
		case k == nil || k.Gone() || k.Role == report.Master: // removing the master is refused below
			return nothing, true, nil
		case k.State == report.Parked && !stop:
			return func() string {
				return fmt.Sprintf("keeper %s is running, so it registers again within seconds and gets a new copy of the master's data", uid)
			}, true, nil
		case !stop:
			return nil, false, fmt.Errorf("keeper %[1]s is running, so it would register again within seconds. Stop it first, "+
				"or run \"stolonctl removekeeper --stop %[1]s\". To give it a new copy of the master's data, "+
				"run \"stolonctl reinit %[1]s\". %[2]s", uid, k.Location.Disable())
		}
		if ok, err := c.quit(st, uid, yes); err != nil || !ok {
			return nil, false, err
		}
		return func() string {
			return fmt.Sprintf("keeper %s has stopped and is removed. Its data stays on its machine. "+
				"Make sure that nothing starts it again, or it will register again. %s", uid, k.Location.Disable())
		}, true, nil
	}, func(cd *cluster.ClusterData, uid string) error {
		if db := cd.DBOf(uid); db != nil {
			if db.UID == cd.Cluster.Status.Master {
				return errors.New(`keeper assigned db is the current cluster master db. Run "stolonctl switchover" first, so that another one becomes master; ` +
					`if this one is dead, "stolonctl status" shows which keeper takes over`)
			}
			delete(cd.DBs, db.UID)
		}
		delete(cd.Keepers, uid)
		return nil
	})
	cmd.ValidArgsFunction = c.keeperNames(standbyKeeper)
	cmd.Flags().BoolVar(&stop, "stop", false, "first stop the keeper and its PostgreSQL")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation (asked only on a terminal, and only with --stop)")
	return cmd
}

// quit stops a running keeper. It reports false if the user answers no.
func (c *ctl) quit(st *store.Client, uid string, yes bool) (bool, error) {
	bootUUID, err := c.mayQuit(st, uid)
	if err == nil && !yes && c.interactive() {
		fmt.Fprintf(c.stderr, "Keeper %s and its PostgreSQL are stopped, and the keeper is removed from the cluster.\n", uid)
		if ok, err := c.confirm(); err != nil || !ok {
			return false, err
		}
		bootUUID, err = c.mayQuit(st, uid) // it may have become the master in the meantime
	}
	if err != nil {
		return false, fmt.Errorf("not stopped: %w", err)
	}
	op := cluster.Operation{ID: c.newUID(), Kind: cluster.OpQuit, Target: cluster.OperationTarget{KeeperUID: uid, BootUUID: bootUUID}}
	err = c.askKeeper(st, op, keeperLimit, func(info cluster.KeeperInfo) bool {
		return info.Stopping && info.BootUUID == bootUUID
	})
	if err != nil {
		return false, fmt.Errorf("not stopped: %w", err)
	}
	return true, nil
}

// mayQuit returns the boot UUID of the keeper's process that can be stopped, or why it can't.
func (c *ctl) mayQuit(st *store.Client, uid string) (bootUUID string, err error) {
	p, err := c.lookNow(st)
	if err != nil {
		return "", err
	}
	return p.State.Keepers[uid].BootUUID, whyNotQuit(p, uid)
}

// whyNotQuit returns why a keeper can't be told to stop.
func whyNotQuit(p picture, uid string) error {
	db := p.State.Data.DBOf(uid)
	switch {
	case p.Report.Paused != nil:
		return errors.New(cluster.PausedBy(p.Report.Paused.By))
	case p.Report.Master == uid:
		return fmt.Errorf(`keeper %s has the master; run "stolonctl switchover" first`, uid)
	case !p.State.Keepers[uid].Features.Has(cluster.Quitting):
		return fmt.Errorf("keeper %s runs a version that doesn't support this. %s",
			uid, p.Report.Locate(report.KeeperKind, uid).Disable())
	case db != nil && reconcile.Awaited(p.State.Data, db.UID) && !reconcile.Replaceable(p.State.Data, db.UID):
		return fmt.Errorf("commits wait for the standby of keeper %s, and no other standby can take its place, so all writes would wait; start another keeper first", uid)
	}
	return nil
}

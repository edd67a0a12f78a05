package ctl

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/status"
	"stolon/internal/store"
)

type removeKeeperOptions struct {
	planOptions
	stop bool
}

func newRemoveKeeperCommand(e *env) *cobra.Command {
	o := &removeKeeperOptions{}
	cmd := &cobra.Command{
		Use:               "removekeeper <keeper uid>",
		Short:             "remove a keeper and its DB from the cluster, unless it has the master",
		Example:           examples("stolonctl removekeeper keeper1", "stolonctl removekeeper --stop keeper1"),
		ValidArgsFunction: keeperNames(e, exceptMaster),
		RunE:              e.withStore(1, o.run),
	}
	cmd.Flags().BoolVar(&o.stop, "stop", false, "first stop the keeper and its PostgreSQL")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, yesUsage+" (asked only on a terminal, and only with --stop)")
	return cmd
}

func (o *removeKeeperOptions) run(e *env, args []string) error {
	uid, err := keeperArg(args)
	if err != nil {
		return err
	}

	s, _ := e.loadSnapshot() // without it the keeper is nil, and the update reports the error as 0.17 did
	switch k := s.keeper(uid); {
	case k == nil || k.IsAbsent() || k.Role == status.Master: // removeKeeper rejects the master
		return removeKeeper(e, uid, "")
	case o.stop:
		return o.stopAndRemove(e, s, k)
	case k.State == status.Parked:
		return removeKeeper(e, uid, fmt.Sprintf(
			"keeper %s is running, so it registers again within seconds and gets a new copy of the master's data", uid))
	default:
		return fmt.Errorf("keeper %[1]s is running, so it would register again within seconds. Stop it first, "+
			`or run "stolonctl removekeeper --stop %[1]s". To give it a new copy of the master's data, `+
			`run "stolonctl reinit %[1]s"`, uid)
	}
}

func (o *removeKeeperOptions) stopAndRemove(e *env, s snapshot, k *status.Keeper) error {
	if err := checkStoppable(s, k.UID); err != nil {
		return fmt.Errorf("not stopped: %w", err)
	}
	return e.runPlan(actionPlan{
		prompt: promptOnTerminal,
		question: fmt.Sprintf("Keeper %s and its PostgreSQL are stopped, and the keeper is removed from the cluster.",
			k.UID),
		apply: func() error {
			if err := stopKeeper(e, k.UID); err != nil {
				return fmt.Errorf("not stopped: %w", err)
			}
			return removeKeeper(e, k.UID, fmt.Sprintf("keeper %s has stopped and is removed. Its data stays on its "+
				"machine. Make sure that nothing starts it again, or it will register again", k.UID))
		},
	}, o.planOptions)
}

// checkStoppable returns why a running keeper must not be stopped, or can't be.
func checkStoppable(s snapshot, uid string) error {
	cd := s.State.Data
	switch db := cd.DBOf(uid); {
	case s.State.Pause != nil:
		return pausedError(s.State.Pause)
	case s.Report.Master == uid:
		return hasMasterError(uid)
	case !supports(s.State.Keepers[uid], cluster.OpQuit):
		return fmt.Errorf("keeper %s runs a version that doesn't support this; stop it on its machine", uid)
	case db != nil && reconcile.BlocksCommits(cd, db.UID) && !reconcile.Replaceable(cd, db.UID):
		return fmt.Errorf("commits wait for the standby of keeper %s, and no other standby can take its place, "+
			"so all writes would wait; start another keeper first", uid)
	default:
		return nil
	}
}

// stopKeeper shuts the keeper's process down.
func stopKeeper(e *env, uid string) error {
	s, err := e.loadSnapshot()
	if err != nil {
		return err
	}
	if err := checkStoppable(s, uid); err != nil { // it may have become the master during the prompt
		return err
	}

	target := cluster.OperationTarget{KeeperUID: uid, BootUUID: s.State.Keepers[uid].BootUUID}
	_, err = e.execute(execution{
		op:      e.newOperation(cluster.OpQuit, target),
		timeout: keeperTimeout,
		done: func(p store.Progress) bool {
			info := p.Keepers[uid]
			return info.Stopping && info.BootUUID == target.BootUUID
		},
	})
	return err
}

// removeKeeper deletes the keeper and its DB from the cluster data. Afterwards it prints the notice, if there is one.
func removeKeeper(e *env, uid, notice string) error {
	err := e.updateKeeper(uid, event.RemovekeeperRequested, func(cd *cluster.ClusterData) error {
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
	if err == nil && notice != "" {
		e.notef("%s\n", notice)
	}
	return err
}

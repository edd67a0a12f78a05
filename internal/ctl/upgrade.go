package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/status"
	"stolon/internal/status/live"
	"stolon/internal/store"
)

// upgradePollInterval is how often the progress of an upgrade is read.
const upgradePollInterval = 200 * time.Millisecond

type upgradeOptions struct {
	to               int
	set              []string
	writes           string
	timeout          time.Duration
	finish, rollback bool
}

func newUpgradeCommand(e *env) *cobra.Command {
	o := &upgradeOptions{}
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "upgrade PostgreSQL to another major version with pg_upgrade, or go back",
		Example: examples("stolonctl upgrade --to 17 --writes wait --dry-run", "stolonctl upgrade --to 17 --writes wait",
			"stolonctl upgrade --finish"),
		RunE: e.withStore(0, o.run),
	}
	flags := cmd.Flags()
	flags.IntVar(&o.to, "to", 0, "the new major version; each keeper needs it in --pg-upgrade-bin-path")
	flags.StringVar(&o.writes, "writes", "", "with synchronous replication, until a standby is rebuilt: "+
		"wait or asynchronous; required with --to")
	flags.StringArrayVar(&o.set, "set", nil, "NAME=VALUE of pgParameters for the new version, such as archive_command")
	flags.DurationVar(&o.timeout, "timeout", 10*time.Minute, "how long the checks may take")
	flags.BoolVar(&o.finish, "finish", false, "delete the old version's data, which rules out a rollback")
	flags.BoolVar(&o.rollback, "rollback", false, "return to the old version's data, and lose what was written since")
	flags.BoolVar(&e.dryRun, "dry-run", false, "run the checks, and change nothing")
	flags.BoolVarP(&e.yes, "yes", "y", false, yesUsage)
	cmd.MarkFlagsOneRequired("to", "finish", "rollback")
	cmd.MarkFlagsMutuallyExclusive("to", "finish", "rollback")
	completeFlag(cmd, "writes", fixedValues("wait", "asynchronous"))
	return cmd
}

func (o *upgradeOptions) run(e *env, _ []string) error {
	if !slices.Contains([]string{"", "wait", "asynchronous"}, o.writes) {
		return fmt.Errorf("unknown value %q of --writes; use wait or asynchronous", o.writes)
	}
	s, err := e.loadSnapshot()
	if err != nil {
		return err
	}
	st, u := s.State, s.State.Data.Upgrade()
	if err := checkUpgradable(st); err != nil {
		return err
	}

	switch {
	case u == nil && (o.finish || o.rollback):
		return errors.New("there is no upgrade to finish or to roll back")
	case o.finish:
		return finishUpgrade(e, st.Data, u)
	case o.rollback:
		return o.rollBack(e, st, u)
	case u == nil || u.In(cluster.UpgradeChecking):
		return o.start(e, st)
	case u.To != o.to || u.In(cluster.UpgradeFinishing):
		return fmt.Errorf(`the upgrade to %d must end first; see "stolonctl status"`, u.To)
	}
	e.printf("The upgrade to PostgreSQL %d has begun already.\n", u.To)
	return e.runPlan(actionPlan{prompt: promptNever, apply: func() error { return followUpgrade(e, u, false) }})
}

// checkUpgradable returns an error if a process would not take part in an upgrade.
func checkUpgradable(st *store.State) error {
	if st.Pause != nil {
		return pausedError(st.Pause)
	}
	if legacy := st.Legacy(); len(legacy) > 0 {
		return fmt.Errorf("processes of stolon 0.17 can't take part in an upgrade of PostgreSQL; replace them first: %s",
			strings.Join(legacy, ", "))
	}
	return nil
}

// request validates the flags against the cluster.
func (o *upgradeOptions) request(cd *cluster.ClusterData) (r cluster.UpgradeRequest, from int, err error) {
	settings, master := cd.Cluster.Spec.Settings(), cd.Master()
	if master == nil || cd.Cluster.Status.Phase != cluster.Normal {
		return r, 0, errors.New("the cluster has no master yet")
	}

	switch from = cd.Keepers[master.Spec.KeeperUID].Status.PostgresBinaryVersion.Maj; {
	case settings.Role != cluster.RoleMaster:
		return r, 0, errors.New("a standby cluster can't be upgraded; upgrade its primary, and create it again")
	case o.to <= from:
		return r, 0, fmt.Errorf("--to must be higher than %d, the version that the master runs", from)
	case settings.Synchronous() && o.writes == "":
		return r, 0, errors.New("replication is synchronous, and no standby exists until its base backup is complete; " +
			"choose --writes wait, or --writes asynchronous, with which a failure of the master can lose commits meanwhile")
	case settings.Synchronous() && o.writes == "wait" && settings.MinSynchronousStandbys == 0:
		return r, 0, errors.New("with minSynchronousStandbys 0 writes never wait; raise it, or use --writes asynchronous")
	}

	r = cluster.UpgradeRequest{To: o.to, Parameters: map[string]string{}}
	r.Asynchronous = settings.Synchronous() && o.writes == "asynchronous"
	for _, assignment := range o.set {
		name, value, ok := strings.Cut(assignment, "=")
		if !ok {
			return r, 0, errors.New("--set takes NAME=VALUE")
		}
		r.Parameters[name] = value
	}
	upgraded := cd.Clone()
	upgraded.Cluster.Spec.PGParameters = r.NewParameters(settings.PGParameters)
	return r, from, cmp.Or(conf.CheckNames(r.Parameters, nil), upgraded.Validate())
}

func (o *upgradeOptions) start(e *env, st *store.State) error {
	request, from, err := o.request(st.Data)
	if err != nil {
		return err
	}
	master := st.Data.Master()
	summary := fmt.Sprintf("Upgrade from PostgreSQL %d to %d. Clients wait while pg_upgrade runs on %s. "+
		"Each standby keeps its old data, and takes a base backup.", from, o.to, master.Spec.KeeperUID)
	if request.Asynchronous {
		summary += " Until then commits are asynchronous."
	} else if master.Spec.SynchronousReplication {
		summary += " Until then writes wait."
	}

	request.DryRun = e.dryRun
	op := e.newOperation(cluster.OpUpgrade, st.Data.TargetOf(master))
	op.Args = cluster.OperationArgs{Upgrade: &request, By: e.User()}
	apply := func() error {
		e.notef("%s\n", status.DescribeUpgrade(&cluster.Upgrade{Phase: cluster.UpgradeChecking}))
		timedOut := fmt.Errorf("the checks took longer than %s (--timeout); nothing has changed", o.timeout)
		progress, err := e.execute(execution{op: op, timeout: o.timeout, timeoutErr: timedOut})
		switch {
		case err != nil:
			return err
		case progress.Result.State == cluster.OperationFailed:
			findings := strings.Split(progress.Result.Reason, "\n")
			for i, finding := range findings {
				findings[i] = cluster.Printable(finding)
			}
			return errors.New("not upgraded, and nothing has changed:\n- " + strings.Join(findings, "\n- "))
		case e.dryRun:
			e.printf("All checks have passed. Nothing has changed.\n")
			return nil
		}
		return followUpgrade(e, &cluster.Upgrade{ID: op.ID, From: from}, false)
	}

	if e.dryRun { // runPlan would not run the checks
		e.printf("%s\n", summary)
		return apply()
	}
	return e.runPlan(actionPlan{summary: summary, apply: apply})
}

func finishUpgrade(e *env, cd *cluster.ClusterData, u *cluster.Upgrade) error {
	if u.Abort != "" || !u.In(cluster.UpgradeServed, cluster.UpgradeFinishing) {
		return fmt.Errorf("the upgrade can't be finished now: %s", status.DescribeUpgrade(u))
	}
	if u.In(cluster.UpgradeServed) && !cd.Master().Status.Healthy {
		return fmt.Errorf("the master has failed, so the data of PostgreSQL %d may be the only usable copy; "+
			`repair the master, or use "stolonctl upgrade --rollback"`, u.From)
	}
	return e.runPlan(actionPlan{
		summary: fmt.Sprintf("The keepers delete the data of PostgreSQL %d. No rollback is possible afterwards.", u.From),
		apply: func() error {
			return changeUpgrade(e, u, event.UpgradeFinished, func(u *cluster.Upgrade) { u.Phase = cluster.UpgradeFinishing })
		},
	})
}

func (o *upgradeOptions) rollBack(e *env, st *store.State, u *cluster.Upgrade) error {
	summary := fmt.Sprintf("The cluster returns to PostgreSQL %d. No client has used the new version.", u.From)
	switch keeper := st.Data.Keepers[u.Fallback]; {
	case u.Abort != "":
		return e.runPlan(actionPlan{prompt: promptNever, apply: func() error { return followUpgrade(e, u, true) }})
	case !u.In(cluster.UpgradeRunning, cluster.UpgradeStarting, cluster.UpgradeServed):
		return fmt.Errorf("the upgrade can't be rolled back now: %s", status.DescribeUpgrade(u))
	case u.In(cluster.UpgradeRunning):
	case st.Data.Cluster.Spec.Settings().Role != cluster.RoleMaster:
		return errors.New("this is a standby cluster now, and a rollback would give it a primary; promote it first")
	case keeper == nil || !keeper.Status.Healthy || st.Keepers[u.Fallback].Stopping:
		return fmt.Errorf("keeper %s has the old data, and is not running; start it", u.Fallback)
	case u.In(cluster.UpgradeServed) && !st.Keepers[u.Fallback].KeepsOldVersion:
		return fmt.Errorf("keeper %s lacks postgres.before-upgrade or the programs of PostgreSQL %d; put them back",
			u.Fallback, u.From)
	case u.In(cluster.UpgradeServed):
		summary = fmt.Sprintf("Clients are disconnected, and the data of PostgreSQL %d on %s becomes the master. "+
			"Everything written since %s is lost, and so are unlogged tables. The keepers set the data of %d aside.",
			u.From, u.Fallback, u.ServedAt.UTC().Format(time.DateTime+" MST"), u.To)
	}

	abort := func(u *cluster.Upgrade) {
		u.Abort = "requested by " + e.User()
		u.Asynchronous = o.writes == "asynchronous"
	}
	apply := func() error { return changeUpgrade(e, u, event.UpgradeRollbackRequested, abort) }
	return e.runPlan(actionPlan{summary: summary, apply: apply})
}

// changeUpgrade edits the upgrade if it is still as the operator has seen it, and waits for the effect.
func changeUpgrade(e *env, seen *cluster.Upgrade, history event.Code, edit func(*cluster.Upgrade)) error {
	err := e.updateData(func(cd *cluster.ClusterData) (cluster.HistoryEntry, error) {
		u := cd.Upgrade()
		if !u.In(seen.Phase) || u.ID != seen.ID || u.Abort != "" {
			return cluster.HistoryEntry{}, errors.New("the upgrade has advanced in the meantime; run the command again")
		}
		edit(u)
		return cluster.HistoryEntry{What: history}, nil
	})
	if err != nil {
		return err
	}
	e.warnIfNoSentinel()
	return followUpgrade(e, seen, history == event.UpgradeRollbackRequested)
}

// followUpgrade prints the progress of an upgrade until it has ended or awaits the operator. The upgrade doesn't depend
// on this process.
func followUpgrade(e *env, upgrade *cluster.Upgrade, wantsRollback bool) error {
	ctx, stop := e.Signals()
	defer stop()
	printed := map[string]bool{}
	note := func(text string) {
		if !printed[text] {
			printed[text] = true
			e.notef("%s\n", cluster.Printable(text))
		}
	}

	for ok := true; ok; ok = mono.Sleep(ctx, upgradePollInterval) {
		s, err := e.loadSnapshot()
		if err != nil {
			return &store.UnknownOutcomeError{Cause: err}
		}
		u, result := s.State.Data.Upgrade(), s.State.Results[cluster.OpUpgrade]
		awaitsKeeper := u.In(cluster.UpgradeFinishing) && result.State != cluster.OperationStarted &&
			slices.ContainsFunc(cluster.SortedKeys(s.State.Data.Keepers), func(uid string) bool {
				return !s.State.Data.Keepers[uid].Status.Healthy
			})
		switch {
		case u != nil && u.ID == upgrade.ID && !awaitsKeeper:
		case result.ID != upgrade.ID || result.State == cluster.OperationStarted:
			return errors.New(`the upgrade has no result, because the cluster data was replaced; see "stolonctl status"`)
		case result.State == cluster.OperationSucceeded:
			if result.Reason != "" {
				e.warnf("%s", cluster.Printable(result.Reason))
			}
			e.printf("The upgrade is finished.\n")
			return nil
		case wantsRollback:
			e.printf("The cluster runs PostgreSQL %d again.\n", upgrade.From)
			return nil
		default:
			return fmt.Errorf("the upgrade has failed, and the cluster stays on PostgreSQL %d: %s",
				upgrade.From, cluster.Printable(result.Reason))
		}

		if u.In(cluster.UpgradeServed) && u.Abort == "" && u.Analyzed && isRebuilt(s.State.Data) {
			e.printf("%s\n", status.UpgradeNote(u))
			return nil
		}
		if err := noteUpgrade(s, note); err != nil {
			return err
		}
	}
	return &store.UnknownOutcomeError{Cause: fmt.Errorf("%w, but the upgrade goes on", context.Cause(ctx))}
}

// noteUpgrade calls note with what the upgrade is doing and what hinders it. It returns an error if that needs an
// operator.
func noteUpgrade(s live.Snapshot, note func(string)) error {
	note(status.DescribeUpgrade(s.State.Data.Upgrade()))
	for _, p := range s.Report.Problems {
		switch p.Code {
		case event.UpgradeBlocked:
			return errors.New(cluster.Printable(p.String()))
		case event.NoLeader:
			note(p.Text)
		}
	}
	for _, uid := range cluster.SortedKeys(s.State.Keepers) {
		for _, p := range s.State.Keepers[uid].Problems {
			if p.Code != event.KeeperLostMaster { // it is down on purpose
				note("keeper " + uid + ": " + p.Text)
			}
		}
	}
	return nil
}

// isRebuilt reports whether there is a standby, and each running keeper's DB has its data.
func isRebuilt(cd *cluster.ClusterData) bool {
	for _, db := range cd.DBs {
		if db.Spec.InitMode != cluster.InitNone && cd.Keepers[db.Spec.KeeperUID].Status.Healthy {
			return false
		}
	}
	return len(cd.DBs) > 1
}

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
	"stolon/internal/postgresql/conf"
	"stolon/internal/sentinel/plan"
	"stolon/internal/status"
	"stolon/internal/status/live"
	"stolon/internal/store"
)

// upgradePollInterval is how often the progress of an upgrade is read.
const upgradePollInterval = 200 * time.Millisecond

// analyzeCommand collects the statistics that a database lacks after an upgrade.
const analyzeCommand = "vacuumdb --analyze-in-stages"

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
			"stolonctl upgrade --finish", "stolonctl upgrade --rollback --writes wait"),
		RunE: e.withStore(0, o.run),
	}
	flags := cmd.Flags()
	flags.IntVar(&o.to, "to", 0, "the new major version; each keeper needs it in --pg-upgrade-bin-path")
	flags.StringVar(&o.writes, "writes", "", "with synchronous replication, until a standby is rebuilt: "+
		"wait or asynchronous; required with --to and with --rollback")
	flags.StringArrayVar(&o.set, "set", nil, "NAME=VALUE of pgParameters for the new version, such as archive_command")
	flags.DurationVar(&o.timeout, "timeout", 10*time.Minute,
		"how long the checks may take, and how long commits may wait once the standbys are rebuilt")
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
	return e.runPlan(actionPlan{prompt: promptNever, apply: func() error { return o.follow(e, u) }})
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

// checkWrites returns an error unless --writes says what commits do while the master has no synchronous standby.
func (o *upgradeOptions) checkWrites(settings cluster.Settings) error {
	switch {
	case !settings.Synchronous():
	case o.writes == "":
		return errors.New("replication is synchronous, and the master may lack a standby until a base backup is complete; " +
			"choose --writes wait, or --writes asynchronous, with which a failure of the master can lose commits meanwhile")
	case o.writes == "wait" && settings.MinSynchronousStandbys == 0:
		return errors.New("with minSynchronousStandbys 0 writes never wait; raise it, or use --writes asynchronous")
	}
	return nil
}

// isAsynchronous reports whether --writes suspends synchronous replication.
func (o *upgradeOptions) isAsynchronous(settings cluster.Settings) bool {
	return settings.Synchronous() && o.writes == "asynchronous"
}

// describeWrites returns the effect of --writes as a sentence with a leading space, or "" if the flag has no effect.
func (o *upgradeOptions) describeWrites(settings cluster.Settings) string {
	switch {
	case o.isAsynchronous(settings):
		return " Until then commits are asynchronous."
	case settings.Synchronous() && o.writes == "wait":
		return " Until then writes wait."
	}
	return ""
}

// request validates the flags against the cluster, except --writes.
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
	}

	r = cluster.UpgradeRequest{To: o.to, Parameters: map[string]string{}}
	r.Asynchronous = o.isAsynchronous(settings)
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
	settings := st.Data.Cluster.Spec.Settings()
	request, from, err := o.request(st.Data)
	writesErr := o.checkWrites(settings)
	if err != nil || (writesErr != nil && !e.dryRun) {
		return errors.Join(err, writesErr)
	}

	master := st.Data.TargetOf(st.Data.Master())
	e.printf("Upgrade from PostgreSQL %d to %d. Clients wait while pg_upgrade runs on %s. "+
		"Each standby keeps its old data, and takes a base backup.%s\n",
		from, o.to, master.KeeperUID, o.describeWrites(settings))
	e.printf("Afterwards you must take a new base backup, and create any standby cluster again.\n")

	checks := upgradeChecks{env: e, master: master, request: request, timeout: o.timeout}
	if writesErr != nil {
		checks.findings = []string{writesErr.Error()}
	}
	// Like a restart of the master, the upgrade ends every standby's stream (protocol.md W7).
	restart := plan.RestartRequest{Keepers: []string{master.KeeperUID}, Single: true, InPlace: true, IgnoreLag: true}
	if err := testLogins(e, st.Data, restart); err != nil {
		checks.findings = append(checks.findings, err.Error())
	}
	// The operator must see the warnings before the question, and no upgrade may begin after a finding.
	if e.dryRun || e.prompts(promptAlways) || len(checks.findings) > 0 {
		if _, err := checks.run(true); err != nil {
			return err
		}
	}
	if e.dryRun {
		caveat := ""
		if len(checks.warned) > 0 {
			caveat = ", but read the warnings above"
		}
		e.printf("All checks have passed%s. Nothing has changed.\n", caveat)
		return nil
	}

	return e.runPlan(actionPlan{apply: func() error {
		id, err := checks.run(false)
		if err != nil {
			return err
		}
		return o.follow(e, &cluster.Upgrade{ID: id, From: from, Master: master})
	}})
}

// follow waits until the new version has its standbys, and acknowledges commits.
func (o *upgradeOptions) follow(e *env, u *cluster.Upgrade) error {
	if err := followUpgrade(e, u, false); err != nil {
		return err
	}
	return e.verifyCommits(o.timeout)
}

// upgradeChecks asks the keepers to check their hosts for an upgrade.
type upgradeChecks struct {
	env     *env
	master  cluster.OperationTarget
	request cluster.UpgradeRequest
	timeout time.Duration
	// findings has the obstacles that this command has found itself. They are listed together with the keepers' findings.
	findings []string
	// warned has the keepers' notes that have been printed.
	warned []string
}

// run submits the request, prints what the upgrade destroys, and returns an error with everything that prevents it. If
// nothing prevents it and dryRun is false, the upgrade with the returned ID has begun.
func (c *upgradeChecks) run(dryRun bool) (id string, err error) {
	e, request := c.env, c.request
	request.DryRun = dryRun
	op := e.newOperation(cluster.OpUpgrade, c.master)
	op.Args = cluster.OperationArgs{Upgrade: &request, By: e.User()}

	e.notef("%s\n", status.DescribeUpgrade(&cluster.Upgrade{Phase: cluster.UpgradeChecking}))
	timedOut := fmt.Errorf("the checks took longer than %s (--timeout); nothing has changed", c.timeout)
	progress, err := e.execute(execution{op: op, timeout: c.timeout, timeoutErr: timedOut})
	if err != nil {
		return "", err
	}

	for _, note := range printableLines(progress.Result.Notes) {
		if !slices.Contains(c.warned, note) {
			c.warned = append(c.warned, note)
			e.warnf("%s", note)
		}
	}
	if findings := slices.Concat(c.findings, printableLines(progress.Result.Reason)); len(findings) > 0 {
		return "", errors.New("not upgraded, and nothing has changed:\n- " + strings.Join(findings, "\n- "))
	}
	return op.ID, nil
}

func printableLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		lines = append(lines, cluster.Printable(strings.TrimSuffix(line, "\n")))
	}
	return lines
}

func finishUpgrade(e *env, cd *cluster.ClusterData, u *cluster.Upgrade) error {
	if u.Abort != "" || !u.In(cluster.UpgradeServed, cluster.UpgradeFinishing) {
		return fmt.Errorf("the upgrade can't be finished now: %s", status.DescribeUpgrade(u))
	}
	if u.In(cluster.UpgradeServed) && !cd.Master().Status.Healthy {
		return fmt.Errorf("the master has failed, so the data of PostgreSQL %d may be the only usable copy; "+
			"repair the master, or use %q", u.From, status.RollbackCommand(cd))
	}

	summary := fmt.Sprintf("The keepers delete the data of PostgreSQL %d. No rollback is possible afterwards.", u.From)
	if !u.Analyzed {
		summary += " ANALYZE has not finished, and is canceled; run " + analyzeCommand + " --all yourself."
	}
	return e.runPlan(actionPlan{
		summary: summary,
		apply: func() error {
			return changeUpgrade(e, u, event.UpgradeFinished, func(u *cluster.Upgrade) { u.Phase = cluster.UpgradeFinishing })
		},
	})
}

func (o *upgradeOptions) rollBack(e *env, st *store.State, u *cluster.Upgrade) error {
	settings := st.Data.Cluster.Spec.Settings()
	summary := fmt.Sprintf("The cluster returns to PostgreSQL %d. No client has used the new version.", u.From)
	switch keeper := st.Data.Keepers[u.Fallback]; {
	case u.Abort != "":
		return e.runPlan(actionPlan{prompt: promptNever, apply: func() error { return followUpgrade(e, u, true) }})
	case !u.In(cluster.UpgradeRunning, cluster.UpgradeStarting, cluster.UpgradeServed):
		return fmt.Errorf("the upgrade can't be rolled back now: %s", status.DescribeUpgrade(u))
	case u.In(cluster.UpgradeRunning):
	case settings.Role != cluster.RoleMaster:
		return errors.New("this is a standby cluster now, and a rollback would give it a primary; promote it first")
	case keeper == nil || !keeper.Status.Healthy || st.Keepers[u.Fallback].Stopping:
		return fmt.Errorf("keeper %s has the old data, and is not running; start it", u.Fallback)
	case u.In(cluster.UpgradeServed) && !st.Keepers[u.Fallback].KeepsOldVersion:
		return fmt.Errorf("keeper %s lacks postgres.before-upgrade or the programs of PostgreSQL %d; put them back",
			u.Fallback, u.From)
	case u.In(cluster.UpgradeServed):
		summary = fmt.Sprintf("Clients are disconnected, and the data of PostgreSQL %d on %s becomes the master. "+
			"Everything written since %s is lost, and subscriptions don't receive it again. "+
			"Standby clusters and backups of %d can't be used with %[1]d. The keepers set the data of %[4]d aside.",
			u.From, u.Fallback, u.ServedAt.UTC().Format(time.DateTime+" MST"), u.To)
	}
	if err := o.checkWrites(settings); err != nil {
		return err
	}
	if !u.In(cluster.UpgradeRunning) {
		summary += " " + fallbackLosses + " " + describeReturnOfStandbys(st, u) + o.describeWrites(settings)
	}

	abort := func(u *cluster.Upgrade) {
		u.Abort = "requested by " + e.User()
		u.Asynchronous = o.isAsynchronous(settings)
	}
	apply := func() error { return changeUpgrade(e, u, event.UpgradeRollbackRequested, abort) }
	return e.runPlan(actionPlan{summary: summary, apply: apply})
}

// fallbackLosses is what the cluster lacks when it has returned to the old data of a standby.
const fallbackLosses = "Unlogged tables are emptied, and your own replication slots are lost."

// describeReturnOfStandbys says when the master of a rollback has a standby again. The upgraded master's old data can't
// be used, because pg_upgrade has linked its files. Only the other standbys can start their old data.
func describeReturnOfStandbys(st *store.State, u *cluster.Upgrade) string {
	required := max(1, int(st.Data.Cluster.Spec.Settings().MinSynchronousStandbys))
	keepOldData := 0
	for uid, k := range st.Data.Keepers {
		if uid != u.Fallback && k.Status.Healthy && st.Keepers[uid].KeepsOldVersion {
			keepOldData++
		}
	}
	if keepOldData < required {
		return "The master lacks a standby until another keeper has taken a whole base backup."
	}
	return "The master lacks a standby until another keeper has started its old data."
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

	for range poll(ctx, upgradePollInterval) {
		s, err := e.loadSnapshot()
		if err != nil {
			return &store.UnknownOutcomeError{Cause: err}
		}
		u, result := s.State.Data.Upgrade(), s.State.Results[cluster.OpUpgrade]
		// The upgrade may stay in the cluster data after it has a result, while it waits for a keeper that is down or for a
		// base backup.
		awaitsKeeper := u.In(cluster.UpgradeFinishing) && result.State != cluster.OperationStarted &&
			(u.Asynchronous || slices.ContainsFunc(cluster.SortedKeys(s.State.Data.Keepers), func(uid string) bool {
				return !s.State.Data.Keepers[uid].Status.Healthy
			}))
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
			warnAfterRollback(e, s.State.Data, upgrade)
			return nil
		default:
			warnAfterRollback(e, s.State.Data, upgrade)
			return fmt.Errorf("the upgrade has failed, and the cluster stays on PostgreSQL %d: %s",
				upgrade.From, cluster.Printable(result.Reason))
		}

		if u.In(cluster.UpgradeServed) && u.Abort == "" && u.Analyzed && isRebuilt(s.State.Data) {
			return reportUpgraded(e, s.State.Data)
		}
		if err := noteUpgrade(s, note); err != nil {
			return err
		}
	}
	return &store.UnknownOutcomeError{Cause: fmt.Errorf("%w, but the upgrade goes on", context.Cause(ctx))}
}

// reportUpgraded says what is left to do once the new version has its standbys. It returns an error if a database
// lacks statistics.
func reportUpgraded(e *env, cd *cluster.ClusterData) error {
	u := cd.Upgrade()
	e.printf("%s\n", status.UpgradeNote(cd))
	e.printf("Take a new base backup now: no earlier one can restore what is written to PostgreSQL %d.\n", u.To)
	for _, note := range u.Notes {
		e.warnf("%s", cluster.Printable(note))
	}
	if len(u.AnalyzeErrors) == 0 {
		return nil
	}
	return fmt.Errorf("PostgreSQL %d serves clients, but ANALYZE has failed, so queries may be slow; "+
		"remove the cause, and run %s in these databases:\n- %s",
		u.To, analyzeCommand, strings.Join(printableLines(strings.Join(u.AnalyzeErrors, "\n")), "\n- "))
}

// warnAfterRollback says how the cluster differs from the one before the upgrade.
func warnAfterRollback(e *env, cd *cluster.ClusterData, upgrade *cluster.Upgrade) {
	master := cd.Master()
	if master == nil {
		return
	}
	if master.UID != upgrade.Master.DBUID {
		e.warnf("the master is now the former standby on %s. %s", master.Spec.KeeperUID, fallbackLosses)
	}

	switch u := cd.Upgrade(); {
	case u != nil && u.Asynchronous:
		e.warnf("%s", event.UpgradeAsynchronous.Text())
	case master.Status.CommitsWait:
		e.warnf(`writes wait until a synchronous standby has caught up, which may need a base backup; ` +
			`"stolonctl status" shows the progress`)
	}
}

// noteUpgrade calls note with what the upgrade is doing, and with each problem that delays the upgrade. It returns an
// error if the upgrade can't continue without an operator.
func noteUpgrade(s live.Snapshot, note func(string)) error {
	note(status.DescribeUpgrade(s.State.Data.Upgrade()))
	for _, p := range s.Status.Problems {
		switch p.Code {
		case event.UpgradeBlocked:
			return errors.New(cluster.Printable(p.String()))
		case event.NoLeader:
			note(p.Text)
		}
	}
	for _, uid := range cluster.SortedKeys(s.State.Keepers) {
		for _, p := range s.State.Keepers[uid].Problems {
			if p.Code != event.KeeperLostMaster { // the master is down on purpose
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

package ctl

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

// tokenPollInterval is how often promote repeats a verification whose outcome may still change.
const tokenPollInterval = 100 * time.Millisecond

// unreceivedCommits is what a promotion without a token loses.
const unreceivedCommits = "the other site's commits that this cluster has not received"

type promoteOptions struct {
	token   string
	timeout time.Duration
}

func newPromoteCommand(e *env) *cobra.Command {
	o := &promoteOptions{}
	cmd := &cobra.Command{
		Use:     "promote",
		Short:   "turn a standby cluster into a cluster with its own master",
		Example: examples("stolonctl promote --token 7451230986532117654-1-0/3000028-5f0c21d7", "stolonctl promote"),
	}
	cmd.RunE = e.withStore(0, func(e *env, _ []string) error {
		if err := e.checkNotPaused(); err != nil {
			return err
		}
		if cmd.Flags().Changed("token") { // a script may pass an empty one after a demotion has failed
			return o.promoteWithToken(e)
		}
		return failOverToThisSite(e, unreceivedCommits)
	})
	flags := cmd.Flags()
	flags.StringVar(&o.token, "token", "", `what "stolonctl demote" has printed at the other site; `+
		"without it or that site's confirmation, the promotion is a failover, which may lose commits "+
		"(--yes doesn't accept an unconfirmed token)")
	flags.DurationVar(&o.timeout, "timeout", time.Minute,
		"with --token, how long to wait for the other site's last WAL and its confirmation")
	flags.BoolVar(&e.dryRun, "dry-run", false, "only show what would happen")
	flags.BoolVarP(&e.yes, "yes", "y", false, yesUsage)
	return cmd
}

// failOverToThisSite promotes the cluster without a verified token. It first prints losses, which says what may be
// lost.
func failOverToThisSite(e *env, losses string) error {
	cd, err := e.readData()
	if err != nil {
		return err
	}

	plan := actionPlan{prompt: promptAlways, apply: func() error { return promote(e, nil, "") }}
	if cd.Cluster.Spec.Settings().Role == cluster.RoleStandby {
		warnOfOtherSite(e)
		plan.effect = failoverEffect(losses)
	} else if e.dryRun {
		plan.effect = "This is not a standby cluster, so nothing will change."
	}
	if e.dryRun {
		e.warnIfNoSentinel()
	}
	return e.runPlan(plan)
}

// failoverEffect describes a promotion without a verified token.
func failoverEffect(losses string) string {
	return "Without a confirmed --token this is a failover, which loses " + losses +
		". Make sure that the other site accepts no writes, and is not being promoted."
}

// warnOfOtherSite warns if a standby cluster that is about to be promoted still streams from its upstream, or has
// lost it.
func warnOfOtherSite(e *env) {
	s, err := e.loadSnapshot()
	if err != nil {
		return // the promotion reports any error of the store
	}
	if upstream := s.Status.Upstream; upstream != nil { // a recent disconnection is not a problem yet
		e.notef("%s\n", cluster.Printable(upstream.Text))
	}
	for _, p := range s.Status.Problems {
		if p.Code == event.PrimaryLost {
			e.warnf("%s The promoted cluster will lack whatever the primary has committed since.", cluster.Printable(p.Text))
			return
		}
	}
	if instance := s.State.Keepers[s.Status.Master].PostgresState; instance != nil && instance.ReceiverUp {
		e.warnf("this cluster's connection to the other site is still open. If that site runs and was not demoted, " +
			`BOTH SITES ACCEPT WRITES after the promotion, and their data diverges. Stop its primary, or swap the sites ` +
			`with "stolonctl demote" there and --token here. After a power failure, the connection takes some seconds ` +
			"to time out.")
	}
}

// promoteWithToken promotes the cluster if the master's keeper verifies the token (protocol.md W6). No commit can be
// lost then, so the command asks for no confirmation. If the other site doesn't answer, the promotion is a failover,
// which only a person can confirm: a script with --yes would otherwise create two masters during a partition.
func (o *promoteOptions) promoteWithToken(e *env) error {
	token, ok := cluster.ParseToken(o.token)
	if !ok {
		return errors.New(`--token is malformed; "stolonctl status" at the demoted site shows it`)
	}
	st, err := e.readState()
	if err != nil {
		return readError(err)
	}
	if err := e.checkUsable(st.Data); err != nil {
		return err
	}
	switch legacy := st.Legacy(); {
	case st.Data.Master() == nil || st.Data.Cluster.Spec.Settings().Role != cluster.RoleStandby:
		return errors.New(`this is not a running standby cluster, so the token was not verified; see "stolonctl status"`)
	case st.Data.UnusedToken() == o.token:
		return errors.New("--token is that of this cluster's own demotion; run this command at the other site")
	case len(legacy) > 0:
		return fmt.Errorf("%s runs stolon 0.17, which doesn't support --token; upgrade it", legacy[0])
	}

	target := st.Data.TargetOf(st.Data.Master())
	result, err := o.verify(e, target, token)
	if err != nil {
		return fmt.Errorf("not promoted: %v", err) // not an unknown outcome: the verification changes nothing
	}
	if result.Unconfirmed && !e.yes {
		e.warnf("the other site has not confirmed the token within %s (--timeout)", o.timeout)
		return failOverToThisSite(e, cluster.Printable(result.CommitsAtRisk))
	}
	if result.State != cluster.OperationSucceeded {
		return fmt.Errorf(`not promoted: %s; without --token, "stolonctl promote" is a failover, which may lose commits`,
			cluster.Printable(result.Reason))
	}
	return e.runPlan(actionPlan{
		summary: "This cluster has all commits of the other site, which is still demoted.",
		prompt:  promptNever,
		apply:   func() error { return promote(e, &target, "with the token "+o.token) },
	})
}

// verify repeats the verification until its outcome is final or --timeout has passed, and returns the last result. It
// prints what it waits for.
func (o *promoteOptions) verify(e *env, target cluster.OperationTarget, token cluster.Token) (cluster.Result, error) {
	interrupted, stop := e.Signals()
	defer stop()
	ctx, cancel := context.WithTimeout(interrupted, o.timeout)
	defer cancel()

	last := cluster.Result{Reason: "keeper " + target.KeeperUID + " has not answered"}
	for range poll(ctx, tokenPollInterval) {
		op := e.newOperation(cluster.OpVerifyToken, target)
		op.Args.Token = &token
		progress, err := e.executeContext(ctx, execution{op: op, timeout: o.timeout})
		result := progress.Result
		switch {
		case ctx.Err() != nil:
			continue
		case errors.Is(err, store.ErrInProgress): // the operation of a killed command expires soon
			result = &cluster.Result{Reason: "another verification is in progress"}
		case err != nil:
			return last, err
		case result.State != cluster.OperationStarted:
			return *result, nil
		}

		if result.Reason != last.Reason {
			e.notef("waiting: %s\n", cluster.Printable(result.Reason))
		}
		last = *result
	}
	return last, context.Cause(interrupted)
}

// promote gives the cluster the role master. If verified is not nil, promote fails unless that DB is still the master.
func promote(e *env, verified *cluster.OperationTarget, why string) error {
	var alreadyMaster bool
	err := e.updateData(func(cd *cluster.ClusterData) (cluster.HistoryEntry, error) {
		entry := cluster.HistoryEntry{What: event.PromoteRequested, Why: why}
		alreadyMaster = cd.Cluster.Spec.Settings().Role == cluster.RoleMaster
		if alreadyMaster {
			return entry, nil
		}
		if verified != nil && cd.Cluster.Status.Master != verified.DBUID {
			return entry, errors.New("the master has changed since the token was verified; try again")
		}
		cd.Cluster.Spec = cd.Cluster.PromotedSpec()
		cd.Cluster.ChangeTime = e.Now()
		return entry, nil
	})

	if alreadyMaster {
		e.notef("cluster spec role already set to master\n") // as in 0.17
	} else if err == nil {
		e.notef("promoted: the cluster has the role master and stops following the other site; it accepts writes " +
			"when its master has replayed all received WAL, which \"stolonctl status\" shows\n")
		e.warnIfNoSentinel()
	}
	return err
}

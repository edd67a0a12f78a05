package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/status"
	"stolon/internal/status/live"
)

type waitOptions struct {
	timeout time.Duration
}

func newWaitCommand(e *env) *cobra.Command {
	o := &waitOptions{}
	cmd := &cobra.Command{
		Use:   "wait",
		Short: "wait until the cluster is healthy and all standbys receive WAL",
		Long: "Wait until \"stolonctl status\" calls the cluster healthy and all standbys receive WAL, even with lag.\n" +
			"With synchronous replication, also wait until a standby that catches up can take over.\n" +
			"If no keeper could take over for another reason, wait up to failInterval, and then succeed with a warning.\n" +
			"The store and the cluster need not exist yet. After the timeout, print the status and exit with code 1,\n" +
			"or with code 4 if commits wait for a synchronous standby.",
		Example: examples("stolonctl init --yes && stolonctl wait", "stolonctl wait --timeout 2h"),
		RunE:    e.withStore(0, o.run),
	}
	cmd.Flags().DurationVar(&o.timeout, "timeout", 5*time.Minute, "how long to wait; 0 for no limit")
	return cmd
}

func (o *waitOptions) run(e *env, _ []string) error {
	if o.timeout < 0 {
		return fmt.Errorf("--timeout is %s; it must be positive, or 0 for no limit", o.timeout)
	}
	ctx, stop := e.Signals()
	defer stop()
	ctx, cancel := mono.WithTimeout(ctx, o.timeout)
	defer cancel()

	// The cluster must be settled in two consecutive reads, because the leader's verdicts follow the keepers' reports
	// with a short delay, and the script's next command may need them.
	start := time.Now()
	var s live.Snapshot
	var loadErr, unsettled error
	var settledSince time.Time
	for range poll(ctx, snapshotPollInterval) {
		s, loadErr = e.loadVerifiedSnapshot()
		unsettled = cmp.Or(loadErr, checkSettled(s.Status))
		if unsettled != nil {
			settledSince = time.Time{}
			continue
		}
		if settledSince.IsZero() {
			settledSince = time.Now()
			continue
		}

		// The wait for a successor is limited, because a standby that lags or can't be synchronous may never be one.
		failInterval := s.State.Data.Cluster.Spec.Settings().FailInterval.Duration
		if !lacksSuccessor(s.Status) || s.Status.Failover.LastResort != "" || time.Since(settledSince) >= failInterval {
			break
		}
	}

	if unsettled == nil {
		if lacksSuccessor(s.Status) {
			e.warnf("%s", cluster.Printable(s.Status.Failover.Text))
		}
		e.printf("The cluster is healthy. %s\n", cluster.Printable(s.Status.Summary))
		return nil
	}
	if loadErr == nil {
		e.notef("%s\n", status.RenderStatus(s.Status, e.style()))
		unsettled = e.timedOut(unsettled)
	}
	return fmt.Errorf("the cluster is not healthy after %s: %w", time.Since(start).Round(time.Second), unsettled)
}

// checkSettled returns why a script should not continue yet, or nil. A joining standby doesn't impair the cluster, but
// is awaited because it can't take over yet. A lagging standby is awaited only if it is to become the first
// synchronous one. Another may never catch up, as with recovery_min_apply_delay.
func checkSettled(st status.Status) error {
	if st.Condition != status.Healthy {
		return fmt.Errorf("it is %s", st.Condition)
	}
	if st.Switchover != "" {
		return errors.New("a switchover is in progress")
	}
	if st.Verdicts == status.Pending {
		return errors.New(st.Verdicts.Explanation())
	}

	for _, k := range st.Keepers {
		if k.Role == status.Standby && !receivesWAL(k) {
			return fmt.Errorf("the standby of keeper %s is not streaming yet (%s)", k.UID, k.State)
		}
	}
	if joining := st.Failover.Joining; len(joining) > 0 {
		return fmt.Errorf("no keeper can take over until the standby of keeper %s is in sync", joining[0])
	}
	return nil
}

// lacksSuccessor reports whether no keeper could take over, although another one may be master. A standby becomes a
// candidate only some time after it has begun to stream.
func lacksSuccessor(st status.Status) bool {
	mayTakeOver := func(k status.Keeper) bool { return k.Role != status.Master && k.Priority > 0 }
	return st.Failover.Impossible && st.Paused == nil && slices.ContainsFunc(st.Keepers, mayTakeOver)
}

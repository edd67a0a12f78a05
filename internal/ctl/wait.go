package ctl

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/status"
	statustext "stolon/internal/status/text"
)

// healthPollInterval is how often "wait" reads the cluster.
const healthPollInterval = 250 * time.Millisecond

type waitOptions struct {
	timeout time.Duration
}

func newWaitCommand(e *env) *cobra.Command {
	o := &waitOptions{}
	cmd := &cobra.Command{
		Use:   "wait",
		Short: `wait until "stolonctl status" calls the cluster healthy`,
		Long: "Wait until \"stolonctl status\" calls the cluster healthy. The store and the cluster need not exist " +
			"yet.\nAfter the timeout, print the status and exit with code 1.",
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

	start := time.Now()
	for {
		s, err := e.loadVerifiedSnapshot()
		if err == nil && s.Report.Condition == status.Healthy {
			e.printf("The cluster is healthy. %s\n", cluster.Printable(s.Report.Summary))
			return nil
		}
		if mono.Sleep(ctx, healthPollInterval) {
			continue
		}

		if err == nil {
			e.notef("%s\n", statustext.Report(s.Report, e.style()))
			err = fmt.Errorf("it is %s", s.Report.Condition)
		}
		return fmt.Errorf("the cluster is not healthy after %s: %w", time.Since(start).Round(time.Second), err)
	}
}

package ctl

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
)

func newResumeCommand(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "resume",
		Short:   "end a pause",
		Example: examples("stolonctl resume"),
		RunE:    e.withStore(0, runResume),
	}
	cmd.Flags().BoolVarP(&e.yes, "yes", "y", false, yesUsage+", even if the master's keeper is not running")
	return cmd
}

func runResume(e *env, _ []string) error {
	plan := actionPlan{prompt: promptNever, apply: func() error { return resume(e) }}
	if risk := failoverRisk(e); risk != "" {
		if !e.yes && !e.isInteractive() {
			return fmt.Errorf("not resumed: %s; use --yes to resume anyway", risk)
		}
		plan.prompt = promptAlways
		plan.effect = strings.ToUpper(risk[:1]) + risk[1:] + "."
	}
	return e.runPlan(plan)
}

// failoverRisk returns a warning if the end of the pause would cause a failover, and "" otherwise. If the master's
// keeper isn't running, the master is replaced although its PostgreSQL may be serving clients.
func failoverRisk(e *env) string {
	s, err := e.loadSnapshot()
	if err != nil || s.Report.Paused == nil {
		return "" // resume reports both
	}
	for _, k := range s.Report.Keepers {
		if k.Role == status.Master && k.IsAbsent() {
			return fmt.Sprintf("the master's keeper, %s, is not running (%s): if it isn't started within failInterval, "+
				"another keeper takes over", k.UID, k.State)
		}
	}
	return ""
}

func resume(e *env) error {
	ctx, cancel := e.requestContext()
	defer cancel()
	ended, err := e.store.Resume(ctx, e.signed(cluster.HistoryEntry{What: event.Resumed}))
	if err != nil {
		return fmt.Errorf("cannot resume: %w", err)
	}

	if ended == nil {
		e.notef("the cluster is not paused\n")
	} else {
		e.printf("resumed after %s\n", e.Now().Sub(ended.Since).Round(time.Second))
	}
	return nil
}

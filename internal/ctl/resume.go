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

// failoverRisk returns a warning if the end of the pause may cause a failover, and "" otherwise. A master whose keeper
// isn't running may be replaced although its PostgreSQL is serving clients.
func failoverRisk(e *env) string {
	s, err := e.loadSnapshot()
	if err != nil || s.Status.Paused == nil {
		return "" // resume reports an error of the store, and that there is no pause
	}
	master := s.Status.Keeper(s.Status.Master)
	if !master.IsAbsent() {
		return ""
	}

	absence := fmt.Sprintf("the master's keeper, %s, is not running (%s)", master.UID, master.State)
	if s.Status.Verdicts != status.Current {
		return fmt.Sprintf("%s, and whether another keeper would take over is unknown, because %s",
			absence, s.Status.Verdicts.Explanation())
	}
	verdicts := s.State.Sentinels[s.Leader].Verdicts
	if verdicts.KeptWithoutKeeper || len(verdicts.Candidates) == 0 {
		return ""
	}
	return fmt.Sprintf("%s: if it isn't started within failInterval, keeper %s takes over",
		absence, cluster.Printable(verdicts.Candidates[0]))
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

package ctl

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/sentinel/plan"
	"stolon/internal/status"
	"stolon/internal/status/live"
)

const (
	// writeSamples is the number of writes whose median latency is reported.
	writeSamples = 5
	// exitCritical is the exit code for a critical finding, as monitoring plugins use it.
	exitCritical = 2
)

type doctorOptions struct {
	format string
}

func newDoctorCommand(e *env) *cobra.Command {
	o := &doctorOptions{}
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "find what to fix before the next failure",
		Long: "Find what to fix before the next failure.\n" +
			"The exit code is that of a monitoring plugin: 0 without findings or with only notes, 1 with a warning,\n" +
			"and 2 with a critical finding or if the cluster can't be examined.",
		Example: examples(
			"stolonctl doctor",
			`stolonctl doctor --format json | jq -r '.findings[] | select(.severity == "critical") | .text'`,
		),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := e.withStore(0, o.run)(cmd, args)
			if _, hasCode := errors.AsType[*exitError](err); err != nil && !hasCode {
				return &exitError{code: exitCritical, err: err} // for monitoring, an unknown state is critical
			}
			return err
		},
	}
	cmd.Flags().StringVarP(&o.format, "format", "f", "text", "output format: text or json")
	completeFlag(cmd, "format", fixedValues("text", "json"))
	return cmd
}

func (o *doctorOptions) run(e *env, _ []string) error {
	if err := checkTextOrJSON(o.format); err != nil {
		return err
	}
	facts, err := collectFacts(e)
	if err != nil {
		return err
	}
	findings := status.Examine(facts)

	if o.format == "json" {
		document := map[string]any{"cluster": e.flags.ClusterName, "time": facts.Status.Time, "findings": findings}
		out, err := json.MarshalIndent(document, "", "  ")
		if err != nil {
			return err
		}
		e.printf("%s\n", out)
	} else {
		e.printf("%s", status.RenderFindings(e.flags.ClusterName, findings, e.style()))
	}

	if code := status.DoctorExitCode(findings); code != 0 {
		return &exitError{code: code}
	}
	return nil
}

// collectFacts collects the input of the doctor's checks.
func collectFacts(e *env) (status.Facts, error) {
	s, err := e.loadVerifiedSnapshot()
	if err != nil {
		return status.Facts{}, err
	}
	if s.Invalid != nil {
		return status.Facts{}, fmt.Errorf("the cluster data can't be used: %w", s.Invalid)
	}

	return status.Facts{
		Status:         s.Status,
		Data:           s.State.Data,
		Keepers:        s.State.Keepers,
		Sentinels:      s.State.Sentinels,
		Proxies:        s.State.Proxies,
		Store:          examineStore(e),
		StoreTimeout:   e.flags.Timeout,
		RestartInPlace: needsRestartInPlace(e, s),
	}, nil
}

// needsRestartInPlace reports whether the pending restarts include a switchover that would be refused.
func needsRestartInPlace(e *env, s live.Snapshot) bool {
	steps := plan.Restarts(s.State.View, plan.RestartRequest{Pending: true}).Steps
	isSwitchover := func(step plan.RestartStep) bool { return step.Method == plan.RestartBySwitchover }
	return slices.ContainsFunc(steps, isSwitchover) && checkRestartBySwitchover(e, s) != nil
}

// examineStore lists the store's members and measures the latency of writes.
func examineStore(e *env) status.Store {
	ctx, cancel := e.requestContext()
	defer cancel()

	facts := status.Store{Etcd: strings.HasPrefix(e.flags.Backend, "etcd")}
	members, err := e.store.Members(ctx)
	if err != nil {
		facts.Unknown = err.Error()
	}
	for _, m := range members {
		facts.Members = append(facts.Members, status.Member(m))
	}

	latencies := make([]time.Duration, writeSamples)
	for i := range latencies {
		if latencies[i], err = e.store.MeasureWrite(ctx); err != nil {
			return facts // the status reports a store that accepts no writes
		}
	}
	slices.Sort(latencies)
	facts.WriteTime = latencies[writeSamples/2]
	return facts
}

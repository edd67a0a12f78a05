package ctl

import (
	"context"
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
	"stolon/internal/store"
)

const (
	// maxClockComparison limits the time for which compareClocks waits for heartbeats.
	maxClockComparison = 10 * time.Second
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

	settings := s.State.Data.Cluster.Spec.Settings()
	heartbeatInterval := max(settings.SleepInterval.Duration, settings.ProxyCheckInterval.Duration)
	timeout := min(heartbeatInterval*6/5, maxClockComparison)
	if e.isTerminal() {
		e.notef("Comparing clocks. This takes up to %s.\n", timeout.Round(time.Second))
	}
	return status.Facts{
		Status:         s.Status,
		Data:           s.State.Data,
		Keepers:        s.State.Keepers,
		Sentinels:      s.State.Sentinels,
		Proxies:        s.State.Proxies,
		Store:          examineStore(e),
		Clocks:         compareClocks(e, s.Leader, timeout),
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

// compareClocks compares the time in each heartbeat with the time of its arrival. It returns when every process has
// published a heartbeat, or after timeout. It doesn't wait for the leading sentinel, which may not publish any.
func compareClocks(e *env, leader string, timeout time.Duration) status.Clocks {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	offsets := status.Clocks{}
	awaited := map[status.Process]bool{}
	var previous map[status.Process]heartbeat
	watcher := e.store.NewWatcher(ctx)
	for change := range watcher.Changes() {
		watcher.Apply(change)
		current := heartbeats(watcher.State())
		for process, h := range current {
			switch {
			case change.Reset && process.UID != leader: // the first read has heartbeats of unknown age
				awaited[process] = true
			case !change.Reset && h.revision != previous[process].revision:
				offsets[process] = h.published.Sub(e.Now())
				delete(awaited, process)
			}
		}
		previous = current
		if len(awaited) == 0 {
			break
		}
	}
	return offsets
}

// A heartbeat is the last publication of a process.
type heartbeat struct {
	revision  int64
	published time.Time // by the clock of the process
}

// heartbeats returns the heartbeats that have a time of publication. Processes of 0.17 publish no time.
func heartbeats(st *store.State) map[status.Process]heartbeat {
	all := map[status.Process]heartbeat{}
	add := func(kind status.ProcessKind, uid string, revision int64, published time.Time) {
		if !published.IsZero() {
			all[status.Process{Kind: kind, UID: uid}] = heartbeat{revision, published}
		}
	}

	revisions := st.InfoRevisions()
	for uid, info := range st.Keepers {
		add(status.KindKeeper, uid, revisions.Keepers[uid], info.Published)
	}
	for uid, info := range st.Sentinels {
		add(status.KindSentinel, uid, revisions.Sentinels[uid], info.Published)
	}
	for uid, info := range st.Proxies {
		add(status.KindProxy, uid, revisions.Proxies[uid], info.Published)
	}
	return all
}

package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/doctor"
	"stolon/internal/look"
	"stolon/internal/report"
	"stolon/internal/store"
)

func (c *ctl) doctor() *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "find what to fix before the next failure",
		RunE: c.with(0, func(st *store.Client, _ []string) error {
			if format != "text" && format != "json" {
				return fmt.Errorf("unknown format %q (--format); use text or json", format)
			}
			facts, err := c.facts(st)
			if err != nil {
				return err
			}
			found := doctor.Examine(facts)
			if format == "json" {
				out, err := json.MarshalIndent(map[string]any{"cluster": c.ClusterName, "time": facts.Report.Time, "findings": found}, "", "  ")
				if err != nil {
					return err
				}
				fmt.Fprintf(c.stdout, "%s\n", out)
			} else {
				fmt.Fprint(c.stdout, doctor.Text(c.ClusterName, found, c.style()))
			}
			if code := doctor.ExitCode(found); code != 0 {
				return &exitError{code: code}
			}
			return nil
		}),
	}
	examine := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := examine(cmd, args)
		if err != nil && !errors.As(err, new(*exitError)) {
			return &exitError{code: 2, error: err} // for monitoring, an unknown state is critical
		}
		return err
	}
	cmd.Flags().StringVarP(&format, "format", "f", "text", "output format: text or json")
	return cmd
}

// exitError ends the program with this exit code. If error is nil, nothing is printed.
type exitError struct {
	code int
	error
}

func (e *exitError) Unwrap() error { return e.error }

// facts gathers the input of the doctor's checks.
func (c *ctl) facts(st *store.Client) (doctor.Facts, error) {
	p, err := c.look(st)
	if err != nil {
		return doctor.Facts{}, err
	}
	if p.Broken != nil {
		return doctor.Facts{}, fmt.Errorf("the cluster data can't be used: %w", p.Broken)
	}
	set := p.State.Data.Cluster.Spec.Settings()
	listen := min(max(set.SleepInterval.Duration, set.ProxyCheckInterval.Duration)*6/5, longestListen)
	if _, terminal := c.screen(); terminal {
		fmt.Fprintf(c.stderr, "Comparing clocks. This takes up to %s.\n", listen.Round(time.Second))
	}
	return doctor.Facts{
		Report: p.Report, Data: p.State.Data, Keepers: p.State.Keepers, Sentinels: p.State.Sentinels, Proxies: p.State.Proxies,
		Store: c.examineStore(st), Clocks: c.clocks(st, p.Leader, listen), StoreTimeout: c.StoreTimeout,
	}, nil
}

// examineStore asks the store for its members, and measures a few writes, which it removes again.
func (c *ctl) examineStore(st *store.Client) doctor.Store {
	ctx, cancel := c.request()
	defer cancel()
	out := doctor.Store{Etcd: strings.HasPrefix(c.StoreBackend, "etcd")}
	if e, ok := st.Backend.(store.Examiner); ok {
		members, err := e.Examine(ctx)
		if err != nil {
			out.Unknown = err.Error()
		}
		for _, m := range members {
			out.Members = append(out.Members, doctor.Member(m))
		}
	}
	var took []time.Duration
	for range 5 {
		began := time.Now()
		lease, err := st.Grant(ctx, store.MinTTL)
		if err != nil {
			return out // status reports if the store accepts no writes
		}
		took = append(took, time.Since(began))
		_ = lease.Revoke(ctx) // it also expires
	}
	slices.Sort(took)
	out.WriteTime = took[len(took)/2]
	return out
}

// longestListen is the longest time for which clocks listens to heartbeats.
const longestListen = 10 * time.Second

// clocks compares the time in each heartbeat with the time of its arrival. It returns when each
// process has published one, or after limit. The leading sentinel may not publish any.
func (c *ctl) clocks(st *store.Client, leader string, limit time.Duration) doctor.Clocks {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	out := doctor.Clocks{}
	awaited := map[report.Process]bool{}
	for change := range st.Watch(ctx, st.Base()) {
		for _, kv := range change.Puts {
			p, is := look.ProcessOf(st, kv.Key)
			var info struct{ Published time.Time }
			if !is || json.Unmarshal(kv.Value, &info) != nil || info.Published.IsZero() {
				continue // not an info, or one of 0.17
			}
			if change.Reset {
				awaited[p] = p.UID != leader
				continue
			}
			out[p] = info.Published.Sub(c.now())
			delete(awaited, p)
		}
		if !slices.Contains(slices.Collect(maps.Values(awaited)), true) {
			break
		}
	}
	return out
}

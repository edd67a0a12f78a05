// Command stolon-sentinel watches a cluster and, while it is the elected
// leader, decides what its keepers and proxies shall do.
package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"stolon/internal/clock"
	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/flagutil"
	"stolon/internal/lifeline"
	"stolon/internal/postgresql/conf"
	"stolon/internal/sentinel"
	"stolon/internal/statuspage"
)

func main() {
	os.Exit(run(os.Args[1:], os.Getenv, os.Stdout, os.Stderr))
}

type options struct {
	flagutil.Common
	name        flagutil.Name
	lifeline    flagutil.Lifeline
	initialSpec string
	logCompat   bool
	statusPage  bool
}

// run returns the exit code.
func run(args []string, getenv func(string) string, stdout, stderr io.Writer) int {
	return flagutil.Execute(command(stderr), "STSENTINEL", args, getenv, stdout, stderr)
}

func command(stderr io.Writer) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:     "stolon-sentinel",
		Short:   "watch a cluster and decide its master",
		Example: "  stolon-sentinel --cluster-name prod --store-backend etcdv3 --store-endpoints http://10.0.0.9:2379",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.Main(cmd, "sentinel", stderr, o.runDaemon)
		},
	}
	o.Add(cmd.PersistentFlags())
	o.AddDaemon(cmd.PersistentFlags())
	o.name.Add(cmd.PersistentFlags())
	o.lifeline.Add(cmd.PersistentFlags(), "this process has exited")
	cmd.PersistentFlags().StringVar(&o.initialSpec, "initial-cluster-spec", "", "file with a cluster spec, JSON, from which a cluster is created if the store has no cluster data")
	cmd.PersistentFlags().BoolVar(&o.statusPage, "status-page", true, "serve a read-only status page for browsers at --metrics-listen-address")
	flagutil.AddLogCompat(cmd.PersistentFlags(), &o.logCompat)
	return cmd
}

func (o *options) runDaemon(ctx context.Context, d flagutil.Daemon) error {
	if err := o.Check(); err != nil {
		return err
	}
	if err := cmp.Or(o.name.Check(), o.lifeline.Check()); err != nil {
		return err
	}
	spec, err := o.spec(d.Log())
	if err != nil {
		return fmt.Errorf("cannot create sentinel: %w", err)
	}
	return d.Run(ctx, &o.Common, func(ctx context.Context, p flagutil.Parts) error {
		if o.statusPage {
			page, err := statuspage.New(p.Store, o.ClusterName, o.StoreTimeout)
			if err != nil {
				return fmt.Errorf("cannot make the status page: %w", err)
			}
			page.Serve(p.Mux)
		}
		uid := o.name.UID()
		line, unserve, err := o.lifeline.Serve(ctx, &o.Common, uid, p.Log)
		if err != nil {
			return err
		}
		defer unserve()
		s, err := sentinel.New(sentinel.Options{
			UID: uid, InitialSpec: spec, Lifeline: line, Host: lifeline.Host(), Program: daemon.Program(o.MetricsAddress), Store: p.Store, Clock: clock.Boot, Wall: time.Now, NewUID: daemon.NewUID, Pick: rand.IntN,
			Log: p.Log, LogCompat: o.logCompat, Metrics: p.Metrics, Health: p.Health, StoreTimeout: o.StoreTimeout,
		})
		if err != nil {
			return fmt.Errorf("cannot create sentinel: %w", err)
		}
		return s.Run(ctx)
	})
}

// spec reads --initial-cluster-spec. It is checked at each start, though used
// only when the store has no cluster data: what 0.17 started with must serve.
func (o *options) spec(log *zap.Logger) (*cluster.Spec, error) {
	if o.initialSpec == "" {
		return nil, nil
	}
	b, err := os.ReadFile(o.initialSpec)
	if err != nil {
		return nil, fmt.Errorf("cannot read provided initial cluster config file: %w", err)
	}
	s, err := cluster.ParseSpec(b)
	if err != nil {
		return nil, fmt.Errorf("cannot parse provided initial cluster config: %w", err)
	}
	if err := cmp.Or(s.ValidateStored(), conf.CheckNames(s.PGParameters, nil)); err != nil {
		return nil, fmt.Errorf("invalid initial cluster: %w", err)
	}
	if err := s.Validate(); err != nil {
		log.Warn("the initial cluster spec has a value that can't work; a new cluster would go on without it", zap.Error(err))
	}
	return s, nil
}

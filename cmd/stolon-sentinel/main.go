// Command stolon-sentinel monitors a cluster and, while it is the elected
// leader, decides what its keepers and proxies do.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/sentinel"
	"stolon/internal/status/live"
)

func main() {
	os.Exit(run(os.Args[1:], os.Getenv, os.Stdout, os.Stderr))
}

// run returns the exit status.
func run(args []string, getenv func(string) string, stdout, stderr io.Writer) int {
	return daemon.Execute(command(), "STSENTINEL", args, getenv, stdout, stderr)
}

func command() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:     "stolon-sentinel",
		Short:   "watch a cluster and decide its master",
		Example: "  stolon-sentinel --cluster-name prod --store-backend etcdv3 --store-endpoints http://10.0.0.9:2379",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.Main(cmd, "sentinel", o.runSentinel)
		},
	}
	o.addFlags(cmd.PersistentFlags())
	return cmd
}

// options holds the values of all flags.
type options struct {
	daemon.Flags
	name daemon.NameFlag

	initialSpecFile string
	statusPage      bool
	lastBackupFile  string
}

func (o *options) addFlags(fs *pflag.FlagSet) {
	o.Add(fs)
	o.name.Add(fs)

	fs.StringVar(&o.initialSpecFile, "initial-cluster-spec", "",
		"file with a cluster spec, JSON, from which a cluster is created if the store has no cluster data")
	fs.BoolVar(&o.statusPage, "status-page", true,
		"serve a read-only status page for browsers at --metrics-listen-address")
	fs.StringVar(&o.lastBackupFile, "last-backup-file", "",
		"file that was modified when the last backup ended, whose age the status page shows")
}

func (o *options) runSentinel(ctx context.Context, d *daemon.Daemon) error {
	if err := cmp.Or(o.Check(), o.name.Check()); err != nil {
		return err
	}
	initialSpec, err := o.readInitialSpec(d.Log)
	if err != nil {
		return fmt.Errorf("cannot create sentinel: %w", err)
	}

	return d.Run(ctx, func(ctx context.Context, s daemon.Services) error {
		if o.statusPage {
			page, err := live.New(s.Store, live.PageOptions{
				ClusterName: o.ClusterName, StoreTimeout: o.StoreConfig.Timeout, LastBackupFile: o.lastBackupFile,
			})
			if err != nil {
				return fmt.Errorf("cannot create the status page: %w", err)
			}
			page.Serve(s.Mux)
		}

		loop, err := sentinel.New(sentinel.Options{
			UID:          o.name.NewUID(),
			Program:      daemon.Program(),
			Dependencies: s.Dependencies,
			InitialSpec:  initialSpec,

			Store:        s.Store,
			StoreTimeout: o.StoreConfig.Timeout,
			Clock:        mono.Now,
			Wall:         time.Now,
			NewUID:       daemon.NewUID,
			Pick:         rand.IntN,
			Log:          s.Log,
			Metrics:      s.Metrics,
			Health:       s.Health,
		})
		if err != nil {
			return fmt.Errorf("cannot create sentinel: %w", err)
		}

		ctx, cancel := context.WithCancel(ctx)
		var members sync.WaitGroup
		defer members.Wait()
		defer cancel()
		members.Go(func() { s.Dependencies.WatchMembers(ctx, s.Store.MemberStates) })
		return loop.Run(ctx)
	})
}

// readInitialSpec reads --initial-cluster-spec, or returns nil without that flag. The file is read at
// each start, even if the cluster exists, so it rejects only what 0.17 rejects and warns about the rest.
func (o *options) readInitialSpec(log *zap.Logger) (*cluster.Spec, error) {
	const remedy = "correct the file, or omit --initial-cluster-spec if the cluster exists"
	if o.initialSpecFile == "" {
		return nil, nil
	}
	content, err := daemon.ReadSpecFile(o.initialSpecFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read provided initial cluster config file: %w (--initial-cluster-spec)", err)
	}
	input, err := cluster.ParseSpecInput(content)
	if nearMiss := cluster.CheckNearMisses(input.JSON); nearMiss != nil {
		err = fmt.Errorf("%w: %w", cluster.ErrSpecRefused, input.Locate(nearMiss))
	}
	if errors.Is(err, cluster.ErrSpecRefused) {
		log.Error("no cluster will be created from the initial cluster spec; correct it and restart", zap.Error(err))
		return nil, nil
	}
	var spec *cluster.Spec
	if err == nil {
		spec, err = cluster.ParseSpec(input.JSON)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot parse provided initial cluster config: %w; %s", input.Locate(err), remedy)
	}
	unknown := cluster.UnknownFields(input.JSON)
	for i, field := range unknown {
		if i == cluster.MaxReportedFields {
			log.Warn("the initial cluster spec has more unknown fields", zap.Int("count", len(unknown)-i))
			break
		}
		log.Warn("the initial cluster spec has an unknown field, which is ignored",
			zap.String("field", field), zap.String("nearestField", cluster.NearestField(field)))
	}

	if err := cmp.Or(spec.ValidateStored(), conf.CheckNames(spec.PGParameters, nil)); err != nil {
		return nil, fmt.Errorf("invalid initial cluster: %w; %s", input.Locate(err), remedy)
	}
	if err := spec.Validate(); err != nil {
		log.Warn("the initial cluster spec has an invalid value; a new cluster would ignore it", zap.Error(err))
	}
	return spec, nil
}

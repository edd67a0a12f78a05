package ctl

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/mono"
	"stolon/internal/register"
)

type registerOptions struct {
	backend         string
	agent           register.ConsulConfig
	registerMaster  bool
	masterTags      string
	standbyTags     string
	intervalSeconds int
	debug           bool
}

func newRegisterCommand(e *env) *cobra.Command {
	o := &registerOptions{}
	cmd := &cobra.Command{
		Use:     "register",
		Short:   "register the healthy instances as services in Consul, and keep that up to date",
		Example: examples("stolonctl register --register-backend consul --register-endpoints http://127.0.0.1:8500"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := e.resolveFlags(cmd.Root().PersistentFlags()); err != nil {
				return err
			}
			flags := daemon.Flags{CommonFlags: e.flags, Debug: o.debug}
			return flags.Main(cmd, "register", func(ctx context.Context, d *daemon.Daemon) error {
				return o.run(ctx, e, d)
			})
		},
	}
	daemon.AddVersion(cmd)
	flags := cmd.Flags()
	flags.StringVar(&o.backend, "register-backend", "consul", "where to register: consul")
	flags.StringVar(&o.agent.Endpoint, "register-endpoints", "http://127.0.0.1:8500",
		"URL of the Consul agent; its token comes from CONSUL_HTTP_TOKEN")
	flags.StringVar(&o.agent.CertFile, "register-cert-file", "", "client certificate, PEM")
	flags.StringVar(&o.agent.KeyFile, "register-key", "", "key of the client certificate, PEM")
	flags.StringVar(&o.agent.CA, "register-ca-file", "", "certificates to verify with, PEM")
	flags.BoolVar(&o.agent.SkipTLSVerify, "register-skip-tls-verify", false, "do not verify the certificate (insecure)")
	flags.BoolVar(&o.registerMaster, "register-master", false, "register the master too")
	flags.StringVar(&o.masterTags, "tag-master-as", "master", "tags of the master, comma separated")
	flags.StringVar(&o.standbyTags, "tag-slave-as", "slave", "tags of the standbys, comma separated")
	flags.IntVar(&o.intervalSeconds, "sleep-interval", 10,
		"seconds between checks of Consul's catalog while the cluster data doesn't change, at least 1")
	flags.BoolVar(&o.debug, "debug", false, "log more")
	return cmd
}

// run keeps the services in Consul up to date until ctx ends.
func (o *registerOptions) run(ctx context.Context, e *env, d *daemon.Daemon) error {
	catalog, err := o.openCatalog()
	if err != nil {
		return err
	}
	client, err := e.OpenStore(&e.flags)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // the client has written nothing

	changed := mono.NewSignal()
	var watcher sync.WaitGroup
	defer watcher.Wait()
	watcher.Go(func() {
		for range client.DataRecord().Watch(ctx) {
			changed.Notify()
		}
	})

	register.Run(ctx, register.Options{
		ClusterName:    e.flags.ClusterName,
		RegisterMaster: o.registerMaster,
		MasterTags:     register.Tags(o.masterTags),
		StandbyTags:    register.Tags(o.standbyTags),
		Interval:       time.Duration(max(o.intervalSeconds, 1)) * time.Second,
		Changed:        changed,
		Log:            d.Log,
		Catalog:        catalog,
		ReadClusterData: func(ctx context.Context) (*cluster.ClusterData, error) {
			ctx, cancel := context.WithTimeout(ctx, e.flags.Timeout)
			defer cancel()
			cd, _, err := client.ClusterData(ctx)
			return cd, err
		},
	})
	return nil
}

func (o *registerOptions) openCatalog() (*register.ConsulAgent, error) {
	switch o.backend {
	case "consul":
		return register.NewConsulAgent(o.agent)
	case "":
		return nil, errors.New("register backend required (--register-backend)")
	default:
		return nil, fmt.Errorf("unknown register backend: %q; it can only be consul (--register-backend)", o.backend)
	}
}

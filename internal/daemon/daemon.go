// Package daemon starts and stops the process around the main loop of a keeper, sentinel or proxy.
//
// A start has three stages. Execute parses the command line. Flags.Main sets up logging and signal
// handling, after which the command validates its own flags. Daemon.Run opens the store and the
// HTTP port, and runs the main loop.
//
// stolonctl shares the flags that identify a cluster and open its store (CommonFlags), so this package must not depend
// on Linux. The code that does is in package pid1. Package daemon is the only package that imports every backend of the
// store.
package daemon

import (
	"context"
	"fmt"
	"net/http"
	"os"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"stolon/internal/health"
	"stolon/internal/log"
	"stolon/internal/store"
)

// Daemon is a process whose logging and signal handling are set up.
type Daemon struct {
	// Log is the daemon's logger.
	Log *zap.Logger
	// GracefulShutdown keeps the HTTP port open after a signal, until the main loop returns.
	GracefulShutdown bool

	component string
	flags     *Flags
	output    *log.Output // of Log
	notifier  systemdNotifier
}

// Services is what Daemon.Run provides to a main loop.
type Services struct {
	Store        *store.Client
	Log          *zap.Logger
	Metrics      prometheus.Registerer
	Health       *health.Health // the loops report their progress here
	Mux          *http.ServeMux // for further handlers on the HTTP port
	Dependencies *health.DependencyWatcher
}

// Main sets up logging and calls run with a context that the first SIGINT or SIGTERM cancels.
// A second signal exits the process. With --healthcheck, Main only queries the running daemon.
func (f *Flags) Main(cmd *cobra.Command, component string, run func(context.Context, *Daemon) error) error {
	if f.healthCheck != "" {
		return f.checkHealth(cmd)
	}
	level, err := f.logLevel(cmd)
	if err != nil {
		return err
	}

	out, isOpen := cmd.ErrOrStderr().(*log.Output)
	if !isOpen { // "stolonctl register" doesn't run in Execute
		out = openLog(cmd.ErrOrStderr())
		defer out.Close()
	}

	ctx, stop := Context(func() { os.Exit(1) })
	defer stop()

	d := &Daemon{
		Log:       newLogger(cmd, out, level, f.useColor(cmd, out.File())),
		component: component,
		flags:     f,
		output:    out,
		notifier:  systemdFromEnv(),
	}
	warnAboutPositionalArgs(d.Log, cmd)
	warnAboutUnknownVariables(d.Log, cmd, os.Environ())

	restoreSIGHUP := handleSIGHUP(func() {
		d.Log.Info("SIGHUP ignored: passwords and certificates are reloaded automatically, other settings need a restart")
	})
	defer restoreSIGHUP()

	return run(ctx, d)
}

// Run opens the store, serves metrics and health checks, and runs loop until it returns.
// If the HTTP server fails, the context of loop is cancelled.
func (d *Daemon) Run(ctx context.Context, loop func(context.Context, Services) error) error {
	registry := newRegistry(d.flags.ClusterName, d.component)
	st, err := d.openStore(registry)
	if err != nil {
		return err
	}
	defer st.Close()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	services := Services{Store: st, Log: d.Log, Metrics: registry, Health: health.New(), Mux: http.NewServeMux()}
	options := httpOptions{Address: d.flags.MetricsAddress, WebConfigFile: d.flags.webConfigFile, Log: d.Log}
	httpCtx := ctx
	if d.GracefulShutdown {
		httpCtx = context.WithoutCancel(ctx)
	}
	httpCtx, stopHTTP := context.WithCancel(httpCtx)
	defer stopHTTP()
	serve, err := listenHTTP(httpCtx, options, services.Mux, registry, services.Health)
	if err != nil {
		return err
	}

	services.Dependencies = health.NewDependencyWatcher(registry)
	services.Dependencies.AddFiles(d.flags.certificateFiles)
	services.Dependencies.SetStoreEndpoints(d.flags.EtcdEndpoints())
	registerLogMetrics(registry, d.output, services.Dependencies)

	var g errgroup.Group
	g.Go(func() error {
		services.Health.PublishBlocked(ctx, st, d.component)
		return nil
	})
	g.Go(func() error {
		services.Dependencies.WatchCertificates(ctx)
		return nil
	})
	g.Go(func() error {
		services.Dependencies.WatchLog(ctx, d.output, d.Log)
		return nil
	})
	g.Go(func() error {
		d.notifier.Run(ctx, services.Health, d.Log)
		return nil
	})
	g.Go(func() error {
		defer cancel()
		return serve()
	})
	g.Go(func() error {
		defer cancel()
		defer stopHTTP()
		return loop(ctx, services)
	})
	return g.Wait()
}

func (d *Daemon) openStore(metrics prometheus.Registerer) (*store.Client, error) {
	config := d.flags.CommonFlags
	config.Component = d.component
	config.Pod = os.Getenv("POD_NAME")
	config.Log = d.Log

	st, err := config.Open(metrics)
	if err != nil {
		what := d.component
		if what == "proxy" {
			what = "cluster checker" // 0.17's wording
		}
		return nil, fmt.Errorf("cannot create %s: %w", what, err)
	}
	warnIfTooOpen(d.Log, d.flags.Password.File, d.flags.TokenFile)
	return st, nil
}

// warnIfTooOpen logs a warning for each secret file that other users can access or its group can write.
// The group may read the file, so that root can own it.
func warnIfTooOpen(log *zap.Logger, files ...string) {
	for _, file := range files {
		if info, err := os.Stat(file); err == nil && info.Mode().Perm()&0o027 != 0 {
			log.Warn("password file permissions are too open: chmod 0640 or 0600 it",
				zap.String("file", file), zap.Stringer("mode", info.Mode().Perm()))
		}
	}
}

package flagutil

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"golang.org/x/sync/errgroup"
	"golang.org/x/term"

	"stolon/internal/daemon"
	"stolon/internal/health"
	"stolon/internal/log"
	"stolon/internal/store"
	"stolon/internal/systemd"
)

// An ExitStatus ends a daemon with that status, when all is told.
type ExitStatus int

func (s ExitStatus) Error() string { return "exit status " + strconv.Itoa(int(s)) }

// Execute runs a daemon's root command with flags from the environment and
// args, and returns the exit code. An error is told by one fatal log line.
func Execute(cmd *cobra.Command, prefix string, args []string, getenv func(string) string, stdout, stderr io.Writer) int {
	cmd.Args = cobra.ArbitraryArgs // 0.17 ignores them, see warnOfStray
	Prepare(cmd, prefix, args, stdout, stderr)
	cmd.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		fmt.Fprintf(stderr, "Error: %v\n%s\n", err, c.UsageString())
		return err
	})
	err := FromEnv(cmd.PersistentFlags(), prefix, getenv)
	if err == nil {
		err = cmd.Execute()
	}
	if status := ExitStatus(0); errors.As(err, &status) {
		return int(status)
	}
	if err != nil {
		logger(cmd, stderr, zap.InfoLevel, false).WithOptions(zap.WithFatalHook(noExit{})).Fatal(err.Error())
		return 1
	}
	return 0
}

const logFormat = "log-format"

// logger returns the logger that --log-format asks for.
func logger(cmd *cobra.Command, w io.Writer, level zapcore.Level, colour bool) *zap.Logger {
	if f := cmd.Flag(logFormat); f != nil && f.Value.String() == "json" {
		return log.NewJSON(w, level)
	}
	return log.New(w, level, colour)
}

// noExit lets a fatal line be logged by code that returns its exit code.
type noExit struct{}

func (noExit) OnWrite(*zapcore.CheckedEntry, []zapcore.Field) {}

// Prepare makes a root command, whose flags are in the environment by prefix
// too, speak like those of 0.17.
func Prepare(cmd *cobra.Command, prefix string, args []string, stdout, stderr io.Writer) {
	cmd.Long = fmt.Sprintf("%s\n\nEach flag can be set in the environment too: --store-backend by %s.", cmd.Short, EnvName(prefix, "store-backend"))
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cmd.CompletionOptions.DisableDefaultCmd = true
	cmd.SetArgs(args)
	cmd.SetContext(withCommandLine(args))
	cmd.SetOut(stdout)
	cmd.SetErr(stderr)
	cmd.Flags().SetOutput(stderr) // of notices about deprecated flags
	AddVersion(cmd)
}

// AddVersion adds --version to a command, without cobra's -v.
func AddVersion(cmd *cobra.Command) {
	cmd.Version = daemon.Version
	cmd.Flags().Bool("version", false, "print the version")
}

// Daemon is a daemon that starts.
type Daemon struct {
	component string
	log       *zap.Logger
	recent    *recentLog // nil: it isn't served
	manager   systemd.Manager
}

// Parts is what a daemon's loop is made of.
type Parts struct {
	Store   *store.Client
	Log     *zap.Logger
	Metrics prometheus.Registerer
	Health  *health.Health // the loops tell it how they are
	Mux     *http.ServeMux // what else is served where the metrics are
}

// Main makes the logger of a daemon and runs it until a signal comes. A second
// signal ends the process. With --healthcheck it only asks the one that runs.
func (c *Common) Main(cmd *cobra.Command, component string, stderr io.Writer, run func(context.Context, Daemon) error) error {
	if c.HealthCheck != "" {
		return c.checkHealth(cmd.Context(), cmd)
	}
	level, err := log.ParseLevel(c.LogLevel)
	if c.Debug {
		level, err = zap.DebugLevel, nil
	}
	if err != nil {
		return fmt.Errorf("%w (--log-level)", err)
	}
	if f := cmd.Flag(logFormat); f != nil && c.LogFormat != "text" && c.LogFormat != "json" { // stolonctl has none
		return fmt.Errorf("invalid log format: %s; text or json (--%s)", c.LogFormat, logFormat)
	}
	colour := c.LogColor
	if f, ok := stderr.(*os.File); ok && !cmd.Flags().Changed("log-color") {
		colour = term.IsTerminal(int(f.Fd())) && os.Getenv("NO_COLOR") == ""
	}
	ctx, stop := daemon.Context(func() { os.Exit(1) })
	defer stop()
	d := Daemon{component: component, log: logger(cmd, stderr, level, colour), manager: systemd.Find()}
	if c.ServeLog && c.MetricsAddress != "" {
		d.recent = new(recentLog)
		// If nothing reads stderr, the line that waits there has been kept before.
		d.log = both(logger(cmd, d.recent, level, false), d.log)
	}
	warnOfStray(d.log, cmd)
	defer daemon.OutliveHangUp(func() {
		d.log.Info("SIGHUP changes nothing: changed passwords and certificates are noticed without it, other settings take a restart")
	})()
	return run(ctx, d)
}

// Log is the daemon's logger.
func (d Daemon) Log() *zap.Logger { return d.log }

// warnOfOpen tells of files with secrets of the store that every user can read. Their
// group may, so that they can belong to root.
func warnOfOpen(log *zap.Logger, files ...string) {
	for _, file := range files {
		if fi, err := os.Stat(file); err == nil && fi.Mode().Perm()&0o027 != 0 {
			log.Warn("password file permissions are too open: chmod 0640 or 0600 it", zap.String("file", file), zap.Stringer("mode", fi.Mode().Perm()))
		}
	}
}

// Run opens the store, serves metrics and health and runs the daemon's loop. When
// these can't be served any more the loop is ended in order.
func (d Daemon) Run(ctx context.Context, c *Common, loop func(context.Context, Parts) error) error {
	registry, err := daemon.Metrics(c.ClusterName, d.component)
	if err != nil {
		return err
	}
	config := c.store()
	config.Component = d.component
	config.Pod = os.Getenv("POD_NAME")
	config.Log = d.log
	st, err := c.openMeasured(config, registry)
	if err != nil {
		what := d.component
		if what == "proxy" {
			what = "cluster checker" // as 0.17 says
		}
		return fmt.Errorf("cannot create %s: %w", what, err)
	}
	warnOfOpen(d.log, c.StorePassword.File, c.StoreTokenFile)
	defer st.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	h := health.New()
	mux := http.NewServeMux()
	if d.recent != nil {
		mux.Handle("GET /logs", d.recent)
	}
	port := daemon.HTTPOptions{Address: c.MetricsAddress, WebConfigFile: c.WebConfigFile, Log: d.log}
	serve, err := daemon.ServeMetrics(ctx, port, mux, registry, h)
	if err != nil {
		return err
	}
	var g errgroup.Group
	g.Go(func() error { d.manager.Tell(ctx, h, d.log); return nil })
	g.Go(func() error {
		defer cancel()
		return serve()
	})
	g.Go(func() error {
		defer cancel()
		return loop(ctx, Parts{Store: st, Log: d.log, Metrics: registry, Health: h, Mux: mux})
	})
	return g.Wait()
}

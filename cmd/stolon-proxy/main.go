// Command stolon-proxy forwards PostgreSQL clients to the elected master of a
// cluster, and to no other server.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stolon/internal/daemon"
	"stolon/internal/flagutil"
	"stolon/internal/mono"
	"stolon/internal/proxy"
)

func main() {
	os.Exit(run(os.Args[1:], os.Getenv, os.Stdout, os.Stderr))
}

// run returns the exit status.
func run(args []string, getenv func(string) string, stdout, stderr io.Writer) int {
	return daemon.Execute(command(), "STPROXY", args, getenv, stdout, stderr)
}

func command() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "stolon-proxy",
		Short: "forward clients to the master of a cluster",
		Example: "  stolon-proxy --cluster-name prod --store-backend etcdv3 --store-endpoints http://10.0.0.9:2379 " +
			"--listen-address 0.0.0.0 --port 5433",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.Main(cmd, "proxy", o.runProxy)
		},
	}
	o.addFlags(cmd.PersistentFlags())
	return cmd
}

// options holds the values of all flags.
type options struct {
	daemon.Flags
	name daemon.NameFlag

	listenAddress string
	port          string
	stopListening bool
	holdTimeout   time.Duration

	keepAliveIdle     int // seconds
	keepAliveInterval int // seconds
	keepAliveCount    int
}

func (o *options) addFlags(fs *pflag.FlagSet) {
	o.Add(fs)
	o.name.Add(fs)

	fs.StringVar(&o.listenAddress, "listen-address", "127.0.0.1",
		"address to listen on for clients; IPv6 without brackets")
	fs.StringVar(&o.port, "port", "5432", "port to listen on for clients")
	fs.BoolVar(&o.stopListening, "stop-listening", true,
		"stop listening while the lease has not been renewed for proxyTimeout")
	fs.DurationVar(&o.holdTimeout, "hold-timeout", 30*time.Second,
		"how long clients wait for a reachable master before they get an error; 0 means not at all")

	fs.IntVar(&o.keepAliveIdle, "tcp-keepalive-idle", 0,
		"idle seconds before the first keepalive probe to a client; 0 for the system's default")
	fs.IntVar(&o.keepAliveCount, "tcp-keepalive-count", 0,
		"unanswered probes before a client is disconnected; 0 for the system's default")
	fs.IntVar(&o.keepAliveInterval, "tcp-keepalive-interval", 0, "seconds between probes; 0 for the system's default")
}

func (o *options) runProxy(ctx context.Context, d *daemon.Daemon) error {
	if err := cmp.Or(o.Check(), o.checkListener(ctx), o.name.Check()); err != nil {
		return err
	}

	return d.Run(ctx, func(ctx context.Context, s daemon.Services) error {
		p, err := proxy.New(proxy.Options{
			UID:     o.name.NewUID(),
			Program: daemon.Program(d.ReachableMetricsAddress(ctx)),

			ListenAddress: o.listenAddress,
			Port:          o.port,
			StopListening: o.stopListening,
			KeepAlive:     o.keepAlive(),
			HoldTimeout:   o.holdTimeout,
			EventLoops:    reserveEventLoops(),

			Store:        s.Store,
			StoreTimeout: o.StoreTimeout,
			Clock:        mono.Now,
			NewUID:       daemon.NewUID,
			Log:          s.Log,
			Metrics:      s.Metrics,
			Health:       s.Health,
		})
		if err != nil {
			return fmt.Errorf("cannot create cluster checker: %w", err)
		}
		return p.Run(ctx)
	})
}

// reserveEventLoops returns the number of event loops, one for two cores, and adds it to GOMAXPROCS:
// busy loops must not delay the checks of the store.
func reserveEventLoops() int {
	cores := runtime.GOMAXPROCS(0)
	loops := (cores + 1) / 2
	runtime.GOMAXPROCS(cores + loops)
	return loops
}

// checkListener validates the flags of the clients' port, which is opened only when there is a master.
func (o *options) checkListener(ctx context.Context) error {
	switch {
	case o.holdTimeout < 0:
		return errors.New("--hold-timeout must be 0 or more, such as 30s")
	case o.keepAliveIdle < 0:
		return errors.New("tcp keepalive idle value must be greater or equal to 0")
	case o.keepAliveCount < 0:
		return errors.New("tcp keepalive count value must be greater or equal to 0")
	case o.keepAliveInterval < 0:
		return errors.New("tcp keepalive interval value must be greater or equal to 0")
	}

	if o.listenAddress != "" { // "" means all addresses
		if err := flagutil.CheckHost("--listen-address", o.listenAddress); err != nil {
			return err
		}
	}
	if _, err := net.DefaultResolver.LookupPort(ctx, "tcp", o.port); err != nil {
		return fmt.Errorf("--port %q is not a number from 0 to 65535", o.port)
	}
	return nil
}

// keepAlive always enables keepalives. A flag of 0 becomes -1, which selects the system's default.
func (o *options) keepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{
		Enable:   true,
		Idle:     cmp.Or(time.Duration(o.keepAliveIdle)*time.Second, -1),
		Interval: cmp.Or(time.Duration(o.keepAliveInterval)*time.Second, -1),
		Count:    cmp.Or(o.keepAliveCount, -1),
	}
}

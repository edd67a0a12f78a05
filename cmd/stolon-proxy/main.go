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
	"net/netip"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/hook"
	"stolon/internal/mono"
	"stolon/internal/netutil"
	"stolon/internal/postgresql/wal"
	"stolon/internal/proxy"
	"stolon/internal/proxy/relay"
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

	shutdownTimeout time.Duration

	pauseHook   string
	resumeHook  string
	hookTimeout time.Duration

	replicas      proxy.ReplicaOptions // MaxLag is parsed from replicaMaxLag
	replicaMaxLag string

	access          relay.AccessPolicy // Networks is parsed from allowedNetworks
	allowedNetworks []string
	logConnections  bool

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

	fs.DurationVar(&o.shutdownTimeout, "shutdown-timeout", 0,
		"how long connected clients may stay after SIGTERM, while the proxy is unready and accepts no new ones")

	fs.StringVar(&o.pauseHook, "pause-hook", "",
		"shell command to run before a switchover disconnects clients, such as PgBouncer's PAUSE")
	fs.StringVar(&o.resumeHook, "resume-hook", "",
		"shell command to run when clients are forwarded again after a switchover, also an aborted one, and at startup")
	fs.DurationVar(&o.hookTimeout, "hook-timeout", hook.DefaultTimeout, "time after which a hook is killed; at most 20s")

	fs.StringVar(&o.replicas.Port, "replica-port", "", "port to listen on for read-only clients, which get a standby")
	fs.StringVar(&o.replicaMaxLag, "replica-max-lag", "16MB",
		"WAL that a standby may have left to replay before it gets no new clients of --replica-port; "+
			"lag closes its sessions only if it is also paused or disconnected for failInterval")
	fs.BoolVar(&o.replicas.Fallback, "replica-fallback", false,
		"forward the clients of --replica-port to the master while no standby is usable")
	fs.StringVar(&o.replicas.Zone, "zone", "", "prefer the standbys of keepers with this --zone")

	fs.StringSliceVar(&o.allowedNetworks, "allowed-networks", nil,
		"networks from which clients may connect, such as 10.0.0.0/8,::1; by default all")
	fs.IntVar(&o.access.MaxClients, "max-connections", 0,
		"maximum number of clients; 0 for as many as the limit of open files allows")
	fs.IntVar(&o.access.MaxPerSource, "max-connections-per-source", 0,
		"maximum number of clients from one IP address; 0 for no limit")
	fs.BoolVar(&o.logConnections, "log-connections", false,
		"log each client with the address and port that pg_stat_activity shows for it")

	fs.IntVar(&o.keepAliveIdle, "tcp-keepalive-idle", 0,
		"idle seconds before the first keepalive probe to a client; 0 for 15")
	fs.IntVar(&o.keepAliveCount, "tcp-keepalive-count", 0,
		"unanswered probes before a client is disconnected; 0 for 9")
	fs.IntVar(&o.keepAliveInterval, "tcp-keepalive-interval", 0, "seconds between probes; 0 for 15")
}

func (o *options) runProxy(ctx context.Context, d *daemon.Daemon) error {
	err := cmp.Or(o.Check(), o.checkListener(ctx), o.parseReplicas(ctx), o.parseAccess(), o.checkHooks(), o.name.Check())
	if err != nil {
		return err
	}

	d.GracefulShutdown = o.shutdownTimeout > 0
	return d.Run(ctx, func(ctx context.Context, s daemon.Services) error {
		p, err := proxy.New(proxy.Options{
			UID:          o.name.NewUID(),
			Program:      daemon.Program(),
			Dependencies: s.Dependencies,

			ListenAddress: o.listenAddress,
			Port:          o.port,
			StopListening: o.stopListening,
			KeepAlive:     o.keepAlive(),
			HoldTimeout:   o.holdTimeout,
			EventLoops:    reserveEventLoops(),

			Replicas:        o.replicas,
			Access:          o.access,
			LogConnections:  o.logConnections,
			ShutdownTimeout: o.shutdownTimeout,
			Hooks: proxy.Hooks{
				Pause:   hook.Command(o.pauseHook, o.hookTimeout),
				Resume:  hook.Command(o.resumeHook, o.hookTimeout),
				Timeout: o.hookTimeout,
			},

			Store:        s.Store,
			StoreTimeout: o.StoreConfig.Timeout,
			Clock:        mono.Now,
			NewUID:       daemon.NewUID,
			Log:          s.Log,
			Metrics:      s.Metrics,
			Health:       s.Health,
		})
		if err != nil {
			return fmt.Errorf("cannot create cluster checker: %w", err)
		}
		p.ServeHealth(s.Mux)
		return p.Run(ctx)
	})
}

// reserveEventLoops returns the number of event loops, one for each core, and adds it to GOMAXPROCS:
// busy loops must not delay the checks of the store.
func reserveEventLoops() int {
	cores := runtime.GOMAXPROCS(0)
	runtime.GOMAXPROCS(2 * cores)
	return cores
}

// checkListener validates the flags of the clients' port, which is opened only when there is a master.
func (o *options) checkListener(ctx context.Context) error {
	switch {
	case o.holdTimeout < 0:
		return errors.New("--hold-timeout must be 0 or more, such as 30s")
	case o.shutdownTimeout < 0:
		return errors.New("--shutdown-timeout must be 0 or more, such as 20s")
	case o.keepAliveIdle < 0:
		return errors.New("tcp keepalive idle value must be greater or equal to 0 (--tcp-keepalive-idle)")
	case o.keepAliveCount < 0:
		return errors.New("tcp keepalive count value must be greater or equal to 0 (--tcp-keepalive-count)")
	case o.keepAliveInterval < 0:
		return errors.New("tcp keepalive interval value must be greater or equal to 0 (--tcp-keepalive-interval)")
	}

	if o.listenAddress != "" { // "" means all addresses
		if err := netutil.CheckHost("--listen-address", o.listenAddress); err != nil {
			return err
		}
	}
	if _, err := net.DefaultResolver.LookupPort(ctx, "tcp", o.port); err != nil {
		return fmt.Errorf("--port %q is not a number from 0 to 65535", o.port)
	}
	return nil
}

func (o *options) checkHooks() error {
	switch {
	case o.hookTimeout <= 0 || o.hookTimeout > cluster.MaxHookTimeout:
		return fmt.Errorf("--hook-timeout must be positive and at most %s", cluster.MaxHookTimeout)
	case o.pauseHook != "" && o.resumeHook == "":
		return errors.New("--pause-hook requires a --resume-hook that undoes it")
	}
	return nil
}

// parseReplicas validates the flags of the read-only port, and completes o.replicas.
func (o *options) parseReplicas(ctx context.Context) (err error) {
	if o.replicas.MaxLag, err = wal.ParseSize(o.replicaMaxLag); err != nil {
		return fmt.Errorf("--replica-max-lag %w", err)
	}
	if o.replicas.Port == "" {
		return nil
	}

	port, err := net.DefaultResolver.LookupPort(ctx, "tcp", o.replicas.Port)
	if err != nil || port == 0 {
		return fmt.Errorf("--replica-port %q is not a number from 1 to 65535", o.replicas.Port)
	}
	if other, _ := net.DefaultResolver.LookupPort(ctx, "tcp", o.port); port == other {
		return fmt.Errorf("--replica-port and --port are both %d; choose another port for one", port)
	}
	return nil
}

// parseAccess validates the flags of access control, and completes o.access.
func (o *options) parseAccess() error {
	switch {
	case o.access.MaxClients < 0:
		return errors.New("--max-connections must be 0 or more")
	case o.access.MaxPerSource < 0:
		return errors.New("--max-connections-per-source must be 0 or more")
	}

	for _, text := range o.allowedNetworks {
		text = strings.TrimSpace(text)
		network, err := netip.ParsePrefix(text)
		if ip, ipErr := netip.ParseAddr(text); ipErr == nil {
			network, err = ip.Prefix(ip.BitLen())
		}
		if err != nil || network.Addr().Is4In6() {
			return fmt.Errorf("--allowed-networks: %q is not a network such as 10.0.0.0/8, 192.0.2.1 or fd00::/8", text)
		}
		o.access.Networks = append(o.access.Networks, network)
	}
	return nil
}

// keepAlive always enables keepalives. A flag of 0 selects Go's default, as in 0.17. With Linux's, a client that
// has vanished would keep its session and its locks for over two hours.
func (o *options) keepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{
		Enable:   true,
		Idle:     time.Duration(o.keepAliveIdle) * time.Second,
		Interval: time.Duration(o.keepAliveInterval) * time.Second,
		Count:    o.keepAliveCount,
	}
}

// Command stolon-keeper runs one PostgreSQL instance of a cluster.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"stolon/internal/atomicfile"
	"stolon/internal/daemon"
	"stolon/internal/daemon/pid1"
	"stolon/internal/hook"
	"stolon/internal/keeper"
	"stolon/internal/keeper/checks/checkup"
	"stolon/internal/mono"
	"stolon/internal/peer"
)

func main() {
	if os.Getpid() == 1 {
		os.Exit(pid1.Run(os.Args[1:], os.Stderr))
	}
	os.Exit(run(os.Args[1:], os.Getenv, os.Stdout, os.Stderr))
}

// run returns the exit status.
func run(args []string, getenv func(string) string, stdout, stderr io.Writer) int {
	return daemon.Execute(command(), "STKEEPER", args, getenv, stdout, stderr)
}

func command() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "stolon-keeper",
		Short: "run one PostgreSQL instance of a cluster",
		Example: "  stolon-keeper --cluster-name prod --store-backend etcdv3 --data-dir /var/lib/stolon " +
			"--pg-listen-address 10.0.0.1 \\\n" +
			"    --pg-su-passwordfile /etc/stolon/su --pg-repl-username repl --pg-repl-passwordfile /etc/stolon/repl",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.Main(cmd, "keeper", o.runKeeper)
		},
	}
	o.addFlags(cmd.PersistentFlags())
	return cmd
}

func (o *options) runKeeper(ctx context.Context, d *daemon.Daemon) error {
	c := &o.config
	c.InPod = os.Getenv("KUBERNETES_SERVICE_HOST") != ""
	if err := cmp.Or(c.CheckRequired(), o.Check()); err != nil {
		return err
	}
	unlock, err := c.Run(ctx, d.Log)
	if err != nil {
		return err
	}
	defer unlock()
	if err := keeper.CheckUID(c.UID); err != nil {
		return err
	}
	if o.hookTimeout <= 0 {
		return errors.New("--hook-timeout must be positive, such as 5s")
	}

	pg, err := openPostgres(ctx, c, d.Log)
	if err != nil {
		return err
	}
	defer pg.client.Close()

	return d.Run(ctx, func(ctx context.Context, s daemon.Services) error {
		k, err := keeper.New(o.keeperOptions(ctx, pg, s))
		if err != nil {
			return fmt.Errorf("cannot create keeper: %w", err)
		}

		k.ServeHealth(s.Mux)
		return k.Run(ctx)
	})
}

// keeperOptions adds the keeper's dependencies to the values of its flags. It opens the peer port.
func (o *options) keeperOptions(ctx context.Context, pg postgres, s daemon.Services) keeper.Options {
	k := o.config.Options
	k.CanBeMaster = k.CanBeMaster && k.Priority > 0
	k.Passwords = o.config.ReadPasswords
	k.RoleHook = hook.Command(o.roleHook, o.hookTimeout)
	k.PeerListener, k.Peer = o.config.ListenPeer(ctx, s.Log)
	k.DialPeer = peer.DialTLS

	k.Postmaster = pg.postmaster
	k.Client = pg.client
	k.Prober = pg.client
	k.Environment = pg.client
	k.Checkup = pg.client.Checkup
	k.AsideSize = pg.dataDir.AsideSize
	k.TCPSegments = checkup.ReadTCPSegments
	k.LastRecord = pg.dataDir.LastRecord
	k.DataDirectory = pg.dataDir
	k.DataReader = pg.dataDir.Reader
	k.Upgrader = pg.upgrader
	k.Disks = pg.dataDir.MeasureDisks
	k.Tablespaces = pg.dataDir.TablespaceGuard()
	k.Backlog = pg.backlog
	k.Files = atomicfile.Dir(k.DataDir)

	k.Store = s.Store
	k.StoreTimeout = o.StoreConfig.Timeout
	k.Clock = mono.Now
	k.NewUID = daemon.NewUID
	k.BootUUID = daemon.NewBootUUID()
	k.Program = daemon.Program()
	k.Dependencies = s.Dependencies
	k.Log = s.Log
	k.Metrics = s.Metrics
	k.Health = s.Health
	return k
}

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

	"stolon/internal/daemon"
	"stolon/internal/daemon/pid1"
	"stolon/internal/hook"
	"stolon/internal/keeper"
	"stolon/internal/keeper/preflight"
	"stolon/internal/keeper/statefile"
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
	o := options{config: preflight.NewConfig()}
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
	if err := cmp.Or(c.CheckRequired(), o.Check()); err != nil {
		return err
	}
	unlock, err := c.Run(ctx, d.Log)
	if err != nil {
		return err
	}
	defer unlock()
	if err := keeper.CheckUID(o.uid); err != nil {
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
		peerListener, ownPeer := c.ListenPeer(ctx, s.Log)
		k, err := keeper.New(keeper.Options{
			UID:          o.uid,
			BootUUID:     daemon.NewBootUUID(),
			Program:      daemon.Program(),
			Surroundings: s.Surroundings,

			DataDir:          c.DataDir,
			ListenAddress:    c.ListenAddress,
			Port:             c.Port,
			AdvertiseAddress: c.AdvertiseAddress,
			AdvertisePort:    c.AdvertisePort,
			PeerListener:     peerListener,
			Peer:             ownPeer,

			Superuser:   c.Superuser.Credentials(),
			Replication: c.Replication.Credentials(),
			Passwords:   c.ReadPasswords,
			SSLMode:     c.TLS.Mode,
			SSLRootCert: c.TLS.RootCert,
			Libpq:       pg.libpq,

			CanBeMaster:             o.canBeMaster && c.Priority > 0,
			CanBeSynchronousReplica: o.canBeSyncReplica,
			Zone:                    c.Zone,
			Priority:                c.Priority,
			ResyncWithoutAside:      o.resyncWithoutAside,
			SwitchoverOnStop:        o.switchoverOnStop,
			RoleHook:                hook.Command(o.roleHook, o.hookTimeout),

			Postmaster:    pg.postmaster,
			Prober:        pg.client,
			DialPeer:      peer.DialTLS,
			Client:        pg.client,
			DataDirectory: pg.dataDir,
			Checkup:       pg.client.Checkup,
			Disks:         pg.dataDir.MeasureDisks,
			Backlog:       pg.dataDir.NewBacklog(),
			Files:         statefile.Dir(c.DataDir),

			Store:        s.Store,
			StoreTimeout: o.StoreTimeout,
			Clock:        mono.Now,
			NewUID:       daemon.NewUID,
			Log:          s.Log,
			LogCompat:    o.logCompat,
			Metrics:      s.Metrics,
			Health:       s.Health,
		})
		if err != nil {
			return fmt.Errorf("cannot create keeper: %w", err)
		}

		k.ServeHealth(s.Mux)
		return k.Run(ctx)
	})
}

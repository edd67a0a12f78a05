// Command stolon-keeper runs one PostgreSQL instance of a cluster.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"stolon/internal/clock"
	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/flagutil"
	"stolon/internal/keeper"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

func main() {
	if os.Getpid() == 1 { // of a container
		os.Exit(daemon.RunFirst(os.Args[1:], os.Stderr))
	}
	os.Exit(run(os.Args[1:], os.Getenv, os.Stdout, os.Stderr))
}

// statusRemoved tells the service manager not to start this keeper again; the systemd unit has
// it in RestartPreventExitStatus=.
const statusRemoved = flagutil.ExitStatus(3)

type options struct {
	flagutil.Common
	uid, dataDir                 string
	listenAddress, port          string
	advertiseAddress, advertPort string
	binPath, walDir, socketDir   string
	repl, su                     login
	tls                          tls
	canBeMaster, canBeSync       bool
	zone                         string
	priority                     int
	noLock, noAside, switchFirst bool
	logCompat                    bool
	lifeline                     flagutil.Lifeline
}

// run returns the exit code.
func run(args []string, getenv func(string) string, stdout, stderr io.Writer) int {
	return flagutil.Execute(command(stderr), "STKEEPER", args, getenv, stdout, stderr)
}

func command(stderr io.Writer) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "stolon-keeper",
		Short: "run one PostgreSQL instance of a cluster",
		Example: `  stolon-keeper --cluster-name prod --store-backend etcdv3 --data-dir /var/lib/stolon --pg-listen-address 10.0.0.1 \
    --pg-su-passwordfile /etc/stolon/su --pg-repl-username repl --pg-repl-passwordfile /etc/stolon/repl`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.Main(cmd, "keeper", stderr, o.runDaemon)
		},
	}
	fs := cmd.PersistentFlags()
	o.Add(fs)
	o.AddDaemon(fs)
	fs.StringVar(&o.uid, "uid", "", "keeper uid: lower-case letters, digits and underscores (default: the uid in the data directory, or a random one)")
	fs.StringVar(&o.uid, "id", "", "the same as --uid")
	_ = fs.MarkDeprecated("id", "please use --uid") // the flag exists
	fs.StringVar(&o.dataDir, "data-dir", "", "directory for the keeper's state and PostgreSQL's data (required)")
	fs.StringVar(&o.listenAddress, "pg-listen-address", "", "address that PostgreSQL listens on (required)")
	fs.StringVar(&o.advertiseAddress, "pg-advertise-address", "", "address for connections to PostgreSQL from other machines (default: --pg-listen-address)")
	fs.StringVar(&o.port, "pg-port", "5432", "port that PostgreSQL listens on")
	fs.StringVar(&o.advertPort, "pg-advertise-port", "", "port for connections to PostgreSQL from other machines (default: --pg-port)")
	fs.StringVar(&o.binPath, "pg-bin-path", "", "directory with PostgreSQL's programs (default: found in $PATH)")
	fs.StringVar(&o.socketDir, "pg-socket-dir", conf.DefaultSocketDir, "directories with PostgreSQL's socket for local "+
		"clients, separated by commas, or none; the keeper has a private socket in --data-dir")
	o.repl.add(fs, "repl", "replication user")
	o.su.add(fs, "su", "superuser")
	o.tls.add(fs)
	fs.StringVar(&o.walDir, "wal-dir", "", "directory for WAL on a separate disk; used for data directories that are created from now on (default: in the data directory)")
	fs.BoolVar(&o.canBeMaster, "can-be-master", true, "this keeper's db may become master")
	fs.BoolVar(&o.canBeSync, "can-be-synchronous-replica", true, "this keeper's db may become a synchronous standby")
	fs.StringVar(&o.zone, "zone", "", "name of the data centre, rack or host whose failure affects this machine; synchronous standbys are spread over zones if possible")
	fs.IntVar(&o.priority, "priority", cluster.DefaultPriority, "among keepers with the same data, the one with the highest priority becomes master; 0 means never")
	fs.BoolVar(&o.noLock, "disable-data-dir-locking", false, "do not lock the data directory; only for file systems without locks")
	fs.BoolVar(&o.switchFirst, "switchover-on-stop", false, "before a normal stop, move the master to a standby; takes up to 30s")
	fs.BoolVar(&o.noAside, "resync-without-aside", false, "if there is no space for a copy beside the old data, delete the old data first; until the copy is complete, this keeper then has no data")
	o.lifeline.Add(fs, "this container has ended, if the keeper is its first process")
	flagutil.AddLogCompat(fs, &o.logCompat)
	return cmd
}

// runDaemon checks everything in 0.17's order, then keeps the instance.
func (o *options) runDaemon(ctx context.Context, d flagutil.Daemon) error {
	log := d.Log()
	first, err := daemon.FindFirst()
	if err != nil {
		return err
	}
	if first != nil {
		defer first.Close()
	}
	answers := tellIfHangs(log, o.dataDir, diskPatience)
	defer answers()
	for _, check := range []func() error{
		o.su.defaultUser,
		o.needDataDir,
		o.Check,
		checkUser,
		o.checkPreference,
		o.lifeline.Check,
		func() error { return o.makeDataDir(log) },
		func() error { return o.checkWALDir(log) },
		o.makeSocketDirs,
		func() error { return o.checkAddresses(ctx, log) },
		o.tls.check,
		func() error { return o.checkLogins(log) },
		func() error { return o.checkPrograms(ctx, log) },
	} {
		if err := check(); err != nil {
			return err
		}
	}
	if !o.noLock {
		lock, err := state.LockDataDir(o.dataDir)
		if err != nil {
			return fmt.Errorf("%w (--data-dir)", err)
		}
		defer lock.Close()
		log.Info("exclusive lock on data dir taken")
	}
	answers()
	if err := keeper.CheckUID(o.uid); err != nil {
		return err
	}
	if o.priority == 0 {
		o.canBeMaster = false
	}
	instance, err := o.instance(log)
	if err != nil {
		return fmt.Errorf("cannot create keeper: %w", err)
	}
	defer instance.Close()
	if err := instance.TerminateRestore(ctx); err != nil {
		return err
	}
	if err := instance.CheckSockets(); err != nil {
		return fmt.Errorf("%w; end it, or give this keeper another --pg-port", err)
	}
	libpq, err := o.inspectLibpq(ctx, instance, log)
	if err != nil {
		return err
	}
	return d.Run(ctx, &o.Common, func(ctx context.Context, p flagutil.Parts) error {
		boot := daemon.NewBootUUID()
		k, err := keeper.New(keeper.Options{
			UID: o.uid, DataDir: o.dataDir, ListenAddress: o.listenAddress, Port: o.port, Libpq: libpq,
			AdvertiseAddress: o.advertiseAddress, AdvertisePort: o.advertPort,
			Superuser: o.su.keeper(), Replication: o.repl.keeper(), SSLMode: o.tls.mode, SSLRootCert: o.tls.rootCert, Passwords: o.passwords,
			CanBeMaster: o.canBeMaster, CanBeSynchronousReplica: o.canBeSync, Zone: o.zone, Priority: o.priority, ResyncWithoutAside: o.noAside, SwitchoverOnStop: o.switchFirst, LogCompat: o.logCompat,
			Program: daemon.Program(o.MetricsAddress), Checkup: instance.Checkup, Disks: instance.MeasureDisks,
			WAL:   instance.WALFiles(),
			Store: p.Store, Postmaster: instance, Client: instance, DataDirectory: instance,
			Files: state.NewFiles(o.dataDir), Clock: clock.Boot,
			NewUID: daemon.NewUID, BootUUID: boot, Lifeline: o.lifeline.ServeFromFirst(ctx, &o.Common, first, boot, log), Log: p.Log, Metrics: p.Metrics, Health: p.Health, StoreTimeout: o.StoreTimeout,
		})
		if err != nil {
			return fmt.Errorf("cannot create keeper: %w", err)
		}
		err = k.Run(ctx)
		if errors.Is(err, keeper.ErrToldToQuit) {
			log.Info(err.Error())
			return statusRemoved
		}
		return err
	})
}

func (o *options) instance(log *zap.Logger) (*postgresql.Instance, error) {
	return postgresql.New(postgresql.Options{
		DataDir: filepath.Join(o.dataDir, "postgres"), BinDir: o.binPath, WALDir: o.walDir, Port: o.port,
		SocketDir: o.socketDir, ListenAddress: o.listenAddress,
		Superuser: o.su.user, SuperuserPassword: o.su.password, Log: log,
	})
}

// inspectLibpq describes the libpq of PostgreSQL's programs, and logs what limits it.
func (o *options) inspectLibpq(ctx context.Context, i *postgresql.Instance, log *zap.Logger) (conf.Libpq, error) {
	postgresql.LogEnvironment(log)
	libpq, err := i.Libpq(ctx)
	if err != nil {
		return conf.Libpq{}, fmt.Errorf("%w (--pg-bin-path)", err)
	}
	verifiesServer := strings.HasPrefix(o.tls.mode, "verify-")
	bindsChannel := conf.ChannelBinding(o.repl.method, conf.TLS{Mode: o.tls.mode}) != ""
	if o.repl.password != "" && !libpq.HasRequireAuth && !verifiesServer && !bindsChannel {
		log.Warn("libpq is older than 16, so the WAL receiver would send the replication password to any program " +
			"that listens on the master's port; install a newer libpq, or use --pg-sslmode verify-full")
	}
	return libpq, nil
}

// checkUser refuses to go on as root, which PostgreSQL would too, later and
// less plainly.
func checkUser() error {
	if os.Geteuid() == 0 {
		return errors.New("the keeper must not run as root, PostgreSQL refuses that: start it as an ordinary user, such as postgres")
	}
	return nil
}

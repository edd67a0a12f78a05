package main

import (
	"strconv"
	"time"

	"github.com/spf13/pflag"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/hook"
	"stolon/internal/keeper/preflight"
	"stolon/internal/peer"
	"stolon/internal/postgresql/conf"
)

// options holds the values of all flags.
type options struct {
	daemon.Flags
	config preflight.Config

	roleHook    string
	hookTimeout time.Duration
}

func (o *options) addFlags(fs *pflag.FlagSet) {
	c := &o.config
	o.Add(fs)

	fs.StringVar(&c.UID, "uid", "",
		"keeper uid: lower-case letters, digits and underscores (default: the uid in the data directory, or a random one)")
	fs.StringVar(&c.UID, "id", "", "the same as --uid")
	_ = fs.MarkDeprecated("id", "please use --uid") // the flag exists

	fs.StringVar(&c.DataDir, "data-dir", "", "directory for the keeper's state and PostgreSQL's data (required)")
	fs.StringVar(&c.WALDir, "wal-dir", "", "directory for WAL on a separate disk; "+
		"used for data directories that are created from now on (default: in the data directory)")
	fs.BoolVar(&c.DisableLocking, "disable-data-dir-locking", false,
		"do not lock the data directory; only for file systems without locks")
	fs.StringVar(&c.BinDir, "pg-bin-path", "", "directory with PostgreSQL's programs (default: found in $PATH)")
	fs.StringVar(&c.UpgradeBinDir, "pg-upgrade-bin-path", "", "directory with the programs of another major version, "+
		`for "stolonctl upgrade"; the keeper runs the programs that match its data`)

	fs.StringVar(&c.ListenAddress, "pg-listen-address", "", "address that PostgreSQL listens on (required)")
	fs.StringVar(&c.Port, "pg-port", "5432", "port that PostgreSQL listens on")
	fs.StringVar(&c.AdvertiseAddress, "pg-advertise-address", "",
		"address for connections to PostgreSQL from other machines (default: --pg-listen-address)")
	fs.StringVar(&c.AdvertisePort, "pg-advertise-port", "",
		"port for connections to PostgreSQL from other machines (default: --pg-port)")
	fs.StringVar(&c.SocketDirs, "pg-socket-dir", conf.DefaultSocketDir, "directories with PostgreSQL's socket for local "+
		"clients, separated by commas, or none; the keeper has a private socket in --data-dir")

	fs.BoolVar(&c.CommitGuard, "commit-guard", true, "load the commit guard when starting PostgreSQL; without it, "+
		"a failover can lose a commit whose wait for a synchronous standby was cancelled")

	fs.StringVar(&c.PeerPort.ListenAddress, "peer-listen-address", "",
		"address of the peer port, which proxies and other keepers connect to (default: --pg-listen-address)")
	fs.StringVar(&c.PeerPort.Port, "peer-port", strconv.Itoa(peer.DefaultPort),
		"port for connections from proxies and other keepers; if it is in use, one of the next nine or any free port")
	fs.StringVar(&c.PeerPort.AdvertiseAddress, "peer-advertise-address", "",
		"address for connections to the peer port from other machines (default: --pg-advertise-address)")
	fs.StringVar(&c.PeerPort.AdvertisePort, "peer-advertise-port", "",
		"port for connections to the peer port from other machines (default: --peer-port)")

	superuser, replication := c.Roles()
	addLoginFlags(fs, replication, "required")
	addLoginFlags(fs, superuser, "default the user that runs the keeper")
	fs.StringVar(&c.TLS.Mode, "pg-sslmode", "",
		"sslmode of this keeper's connections to other instances, as in libpq: "+preflight.SSLModes+
			"; with require or stricter, pg_hba.conf accepts the superuser and the replication user only over TLS "+
			"(default: prefer, or require if a user has the auth method cert)")
	fs.StringVar(&c.TLS.RootCert, "pg-sslrootcert", "",
		"file with CA certificates, PEM, to verify the certificates of other instances "+
			"(default if a user has the auth method cert: ~/.postgresql/root.crt, if it exists)")

	fs.BoolVar(&c.CanBeMaster, "can-be-master", true, "this keeper's instance may become the master")
	fs.BoolVar(&c.CanBeSynchronousReplica, "can-be-synchronous-replica", true,
		"this keeper's instance may become a synchronous standby")
	fs.StringVar(&c.Zone, "zone", "", "name of the data centre, rack or host whose failure affects this machine; "+
		"synchronous standbys are spread over zones, and elections prefer the master's")
	fs.IntVar(&c.Priority, "priority", cluster.DefaultPriority,
		"preference as the next master, and so as the synchronous standby; more WAL comes first, and 0 means never")

	fs.BoolVar(&c.SwitchoverOnStop, "switchover-on-stop", false,
		"before a normal stop, move the master to a standby")
	fs.StringVar(&o.roleHook, "role-hook", "",
		"shell command to run when PostgreSQL's role has changed; $STOLON_ROLE is master, standby or stopped")
	fs.DurationVar(&o.hookTimeout, "hook-timeout", hook.DefaultTimeout, "time after which --role-hook is killed")
	fs.BoolVar(&c.ResyncWithoutAside, "resync-without-aside", false,
		"if there is no space for a base backup beside the old data, delete the old data first; "+
			"until the base backup is complete, this keeper then has no data")
}

// addLoginFlags adds the flags of one role. userDefault completes the help text of its user name.
func addLoginFlags(fs *pflag.FlagSet, l preflight.Role, userDefault string) {
	flag, role := l.FlagName, l.Name

	fs.StringVar(&l.User, flag("username"), "", "name of the "+role+" ("+userDefault+"); the same on all keepers")
	fs.StringVar(&l.Method, flag("auth-method"), "md5", "how PostgreSQL authenticates the "+role+
		": scram-sha-256 (recommended), md5, cert (see --"+flag("sslcert")+") or trust")
	fs.StringVar(&l.Password, flag("password"), "",
		"password of the "+role+"; other users of this machine can see it, so use the file instead")
	fs.StringVar(&l.PasswordFile, flag("passwordfile"), "",
		"file with the password of the "+role+"; a changed password is applied automatically")
	fs.StringVar(&l.TLS.Cert, flag("sslcert"), "", "file with the certificate, PEM, with which this keeper logs in "+
		"to other instances as the "+role+"; its common name must be the user name "+
		"(default with the auth method cert: ~/.postgresql/postgresql.crt)")
	fs.StringVar(&l.TLS.Key, flag("sslkey"), "", "file with the key of --"+flag("sslcert")+", PEM, mode 0600 "+
		"(default with the auth method cert: ~/.postgresql/postgresql.key)")
}

package keeper

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/hook"
	"stolon/internal/keeper/archive"
	"stolon/internal/keeper/checks/checkup"
	"stolon/internal/keeper/checks/environment"
	"stolon/internal/keeper/disks"
	"stolon/internal/keeper/execute"
	"stolon/internal/keeper/masterwatch"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/statefile"
	"stolon/internal/keeper/tablespace"
	"stolon/internal/mono"
	"stolon/internal/peer"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
)

// Options configures a Keeper.
type Options struct {
	// UID is the keeper's UID. If it is "", the saved one is used, or a new one is generated.
	UID string
	conf.Setup
	// Passwords reads the passwords again. If it is nil, they never change.
	Passwords func() (superuser, replication string, err error)

	// The following fields are published; see cluster.KeeperInfo.
	CanBeMaster             bool
	CanBeSynchronousReplica bool
	Zone                    string
	Priority                int
	Program                 cluster.Program
	// Dependencies watches the store and the expiry of certificates, for the keeper's info. It may be nil.
	Dependencies *health.DependencyWatcher

	// PeerListener, unless nil, is the peer port, which Run closes. Peer is how other processes reach it.
	PeerListener net.Listener
	Peer         cluster.Peer

	// ResyncWithoutAside allows deleting the old data before a base backup if there is no space for both.
	ResyncWithoutAside bool
	// SwitchoverOnStop makes the keeper of the master request a switchover before it shuts down.
	SwitchoverOnStop bool
	// InPod reports that the keeper runs on Kubernetes, which starts no container before its volumes are mounted.
	InPod bool
	// RoleHook, unless nil, is run when the instance's role has changed.
	RoleHook hook.Func

	Store *store.Client
	// StoreTimeout limits each call to the store, including its retries.
	StoreTimeout time.Duration

	Postmaster    Postmaster
	Client        Client
	DataDirectory DataDirectory
	// DataReader reads the data directory for the monitor, also while a step changes it. See datadir.Reader.
	DataReader monitor.DataReader
	// Upgrader is required in a cluster that is upgraded.
	Upgrader execute.Upgrader
	// Backlog keeps unarchived WAL through a resync. If it is nil, archiving is left to PostgreSQL.
	Backlog archive.Backlog
	// Checkup collects the facts for "stolonctl doctor", including the size of the data if size is true. It may be nil.
	Checkup func(ctx context.Context, size bool) (cluster.Checkup, error)
	// Environment tests what the data needs of this machine. It may be nil.
	Environment environment.Client
	// AsideSize returns the size of a directory that was set aside. It must be set if Checkup is.
	AsideSize func(ctx context.Context, name string) (uint64, error)
	// TCPSegments is checkup.ReadTCPSegments. It may be nil.
	TCPSegments func() checkup.TCPSegments
	// LastRecord is datadir.Reader.LastRecord. It may be nil.
	LastRecord func(ctx context.Context, replayed wal.LSN) (timeline uint64, end wal.LSN, err error)
	// Disks measures the instance's disks, and may never return. It may be nil.
	Disks disks.MeasureFunc
	// Tablespaces may be nil.
	Tablespaces tablespace.Guard
	// Files are those in DataDir.
	Files statefile.Files
	// Dial opens a TCP connection. The default is netutil.Dial.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Prober and DialPeer reach the master and its keeper; see masterwatch.Options. Either may be nil.
	Prober   masterwatch.Prober
	DialPeer peer.DialFunc

	Clock mono.Clock
	// NewUID returns 8 random lower-case hexadecimal digits.
	NewUID func() string
	// BootUUID is a random UUID that identifies this process.
	BootUUID string
	Log      *zap.Logger
	// Metrics and Health may be nil.
	Metrics prometheus.Registerer
	Health  *health.Health
}

// CheckUID returns an error if uid is not a valid keeper UID. "" is valid: one is generated.
func CheckUID(uid string) error {
	if strings.Trim(uid, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" {
		return fmt.Errorf("keeper uid %q not valid. "+
			"It can contain only lower-case letters, numbers and the underscore character (--uid)", uid)
	}
	return nil
}

func (o Options) validate() error {
	switch {
	case o.Postmaster == nil || o.Client == nil || o.DataDirectory == nil || o.DataReader == nil:
		return errors.New("keeper: Postmaster, Client, DataDirectory and DataReader are required")
	case o.Store == nil || o.Files == nil || o.Log == nil:
		return errors.New("keeper: Store, Files and Log are required")
	case o.Clock == nil || o.NewUID == nil || o.BootUUID == "":
		return errors.New("keeper: Clock, NewUID and BootUUID are required")
	case o.StoreTimeout <= 0:
		return errors.New("keeper: StoreTimeout must be positive")
	}
	return CheckUID(o.UID)
}

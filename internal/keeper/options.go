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

	"stolon/internal/clock"
	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/keeper/archive"
	"stolon/internal/keeper/credentials"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store"
)

// Options is what a Keeper needs; all parsed and read.
type Options struct {
	UID              string // "" takes the saved one, or makes one
	DataDir          string // absolute; PostgreSQL lives in DataDir/postgres
	ListenAddress    string // listen_addresses
	Port             string
	AdvertiseAddress string // how others reach the instance
	AdvertisePort    string
	Superuser        credentials.Login
	Replication      credentials.Login
	// SSLMode, "" for prefer, and SSLRootCert secure connections to other
	// instances, as libpq's settings of these names. Where SSLMode asks for TLS,
	// so does pg_hba.conf of both roles.
	SSLMode, SSLRootCert string
	// Libpq is the client library of the WAL receiver (postgresql.Instance).
	Libpq conf.Libpq
	// Passwords reads the passwords again; nil: they never change.
	Passwords               func() (superuser, replication string, err error)
	CanBeMaster             bool
	CanBeSynchronousReplica bool
	// Zone and Priority are published, see cluster.KeeperInfo.
	Zone     string
	Priority int
	// ResyncWithoutAside lets the old data go before a copy is made where there is no room
	// for both.
	ResyncWithoutAside bool

	// SwitchoverOnStop has a keeper that is told to stop hand its master over first.
	SwitchoverOnStop bool

	// LogCompat has the lines by which 0.17 tells the state of a keeper logged as often as
	// by 0.17.
	LogCompat bool

	// Lifeline, unless nil, is served by process 1 of this container (cluster.KeeperInfo).
	Lifeline *cluster.Lifeline

	// Dial connects by TCP; nil: as lifeline.Dial does.
	Dial func(ctx context.Context, address string) (net.Conn, error)

	// Program is published. Checkup looks at the instance for "stolonctl doctor", with size
	// also at how much it takes (postgresql.Instance); nil: there is none.
	Program cluster.Program
	Checkup func(ctx context.Context, size bool) (cluster.Checkup, error)
	// Disks measures the disks of the instance (postgresql.Instance); nil: they aren't. It
	// may never return.
	Disks func(begin func(path string)) ([]postgresql.Disk, error)
	// WAL is the instance's pg_wal; nil: the keeper leaves archiving to PostgreSQL alone.
	WAL archive.WALFiles

	Store         *store.Client
	Postmaster    Postmaster
	Client        Client
	DataDirectory DataDirectory
	Files         state.Files // of DataDir
	Clock         clock.Clock
	NewUID        func() string // 8 lower-case hexadecimal digits, random
	BootUUID      string        // of this process: a random UUID v4
	Log           *zap.Logger
	Metrics       prometheus.Registerer // nil for none
	Health        *health.Health        // nil: it isn't reported
	// StoreTimeout bounds each store call of the loops with its repetitions.
	StoreTimeout time.Duration
}

// CheckUID returns an error unless a keeper may have the uid; "" is one yet to be made.
func CheckUID(uid string) error {
	if strings.Trim(uid, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" {
		return fmt.Errorf("keeper uid %q not valid. It can contain only lower-case letters, numbers and the underscore character", uid)
	}
	return nil
}

// check returns an error for what is missing or can't be.
func (o Options) check() error {
	switch {
	case o.Postmaster == nil || o.Client == nil || o.DataDirectory == nil:
		return errors.New("keeper: Postmaster, Client and DataDirectory are required")
	case o.Store == nil || o.Files == nil || o.Clock == nil || o.NewUID == nil || o.Log == nil:
		return errors.New("keeper: Store, Files, Clock, NewUID and Log are required")
	case o.BootUUID == "":
		return errors.New("keeper: no BootUUID")
	case o.StoreTimeout <= 0:
		return errors.New("keeper: StoreTimeout must be positive")
	}
	return CheckUID(o.UID)
}

// Package report builds a keeper's report on its instance (cluster.PostgresState) from the monitor's observation, and
// the heartbeat that carries the report (cluster.KeeperInfo). The same facts feed the metrics, the health endpoints and
// the log lines of 0.17.
//
// It changes neither the instance nor any file. Its interfaces have only methods that read, which internal/archtest
// checks, and it can't import package execute, because that imports this package to report its progress.
//
// Start with Reporter, and then read info.go.
package report

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/keeper/commits"
	"stolon/internal/keeper/disks"
	"stolon/internal/keeper/masterwatch"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/slots"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Postmaster is the part of postmaster.Postmaster that a Reporter uses.
type Postmaster interface {
	Version(ctx context.Context) (major, minor int, err error)
}

// Client is the part of client.Client that a Reporter uses. It is called concurrently.
type Client interface {
	Inventory(ctx context.Context, maxNames int) cluster.Inventory
	CheckReplicationLogin(ctx context.Context, from postgresql.Source) error
	CheckUpstreamLogin(ctx context.Context, conninfo string) error
	InspectUpstream(ctx context.Context, conninfo string) (postgresql.UpstreamState, error)
}

// DataDirectory is the part of datadir.Dir that a Reporter uses.
type DataDirectory interface {
	Asides(ctx context.Context) ([]postgresql.Aside, error)
}

// Monitor is the part of monitor.Monitor that a Reporter uses.
type Monitor interface {
	Observation() postgresql.Observation
	Await(ctx context.Context, done func(postgresql.Observation) bool) error
}

// Identity has those fields of cluster.KeeperInfo that are fixed when the keeper starts, apart from its UIDs.
type Identity struct {
	DataDirID               string
	Program                 cluster.Program
	Peer                    cluster.Peer
	Zone                    string
	Priority                int
	CanBeMaster             bool
	CanBeSynchronousReplica bool
}

// Options configures a Reporter. keeper.Options describes the fields that it has too.
type Options struct {
	Identity Identity
	Setup    conf.Setup
	InPod    bool

	ResyncWithoutAside bool

	Snapshots     snapshot.Source
	Postmaster    Postmaster
	Client        Client
	DataDirectory DataDirectory
	Checkup       func(ctx context.Context, size bool) (cluster.Checkup, error)
	AsideSize     func(ctx context.Context, name string) (uint64, error)
	// MissingExtensions is needed only by RunExtensionChecks.
	MissingExtensions func(ctx context.Context) ([]string, error)
	// LastRecord is needed only by RunDataEndReader.
	LastRecord func(ctx context.Context, replayed wal.LSN) (timeline uint64, end wal.LSN, err error)
	// ReplicationLogins returns a source once for each password that the replication role may have.
	ReplicationLogins func(postgresql.Source) []postgresql.Source

	Progress      *progress.Progress
	Slots         func() slots.Listing
	Retention     func() cluster.Retention
	Monitor       Monitor
	Disks         *disks.Monitor
	MasterWatch   *masterwatch.Watcher
	Commits       func() commits.Evidence
	CatalogLocked func() bool
	Dependencies  *health.DependencyWatcher
	// ServingProxies, ServiceEnd and Archive return the fields of cluster.KeeperInfo with these names.
	ServingProxies func() []string
	ServiceEnd     func() cluster.ServiceEnd
	Archive        func() cluster.ArchiveStatus

	// Changed is notified when the result of Info has changed, and should be published.
	Changed      mono.Signal
	StoreTimeout time.Duration
	Clock        mono.Clock
	Log          *zap.Logger
}

// Reporter combines the latest snapshot, the Progress and the results of its own queries. It is safe for concurrent
// use.
type Reporter struct {
	opts Options

	connections       *standbyLoginTester
	wakeExtensions    mono.Signal
	missingExtensions snapshot.Latest[cluster.MissingExtensions]

	wakePreview   mono.Signal
	previews      snapshot.Latest[cluster.Results]
	readEnd       snapshot.Latest[readEnd]
	lastCheckup   snapshot.Latest[*cluster.Checkup]
	upstreamLogin snapshot.Latest[upstreamErrors]
}

// New returns a Reporter. It does no I/O.
func New(o Options) *Reporter {
	r := &Reporter{opts: o, wakePreview: mono.NewSignal(), wakeExtensions: mono.NewSignal()}
	r.connections = newStandbyLoginTester(&r.opts)
	o.Dependencies.AddFiles(r.certificateFiles)
	return r
}

// Register registers the metrics, unless registerer is nil.
func (r *Reporter) Register(registerer prometheus.Registerer) error {
	if registerer == nil {
		return nil
	}
	return registerer.Register(snapshotCollector{r})
}

// RunUpstreamProbe tests a standby's login at its upstream until ctx ends.
func (r *Reporter) RunUpstreamProbe(ctx context.Context) {
	probe := upstreamProbe{
		client:    r.opts.Client,
		logins:    r.opts.ReplicationLogins,
		clock:     r.opts.Clock,
		snapshots: r.opts.Snapshots,
		result:    &r.upstreamLogin,
		changed:   r.opts.Changed,
	}
	probe.run(ctx)
}

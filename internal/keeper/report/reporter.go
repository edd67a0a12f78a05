// Package report encodes what the other parts of a keeper have found: as the heartbeat (cluster.KeeperInfo) with its
// report on the instance (cluster.PostgresState), as metrics, and as the answers of the health endpoints.
//
// It has no goroutine and no state, and runs no SQL. Package assess concludes what state the instance is in.
//
// Start with Sources, and then read info.go.
package report

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/keeper/checks/logins"
	"stolon/internal/keeper/commits"
	"stolon/internal/keeper/disks"
	"stolon/internal/keeper/masterwatch"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/slots"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
)

// Postmaster is the part of postmaster.Postmaster that a Reporter uses.
type Postmaster interface {
	Version(ctx context.Context) (major, minor int, err error)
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

// Sources return the latest results of the keeper's loops. None of them waits for I/O. Unless its type says otherwise,
// each returns the field of cluster.KeeperInfo with its name.
type Sources struct {
	Progress    *progress.Progress
	MasterWatch *masterwatch.Watcher
	Disks       *disks.Monitor

	Commits        func() commits.Evidence
	AwaitsDisk     func() bool
	CatalogLocked  func() bool
	Slots          func() slots.Listing
	Retention      func() cluster.Retention
	Archive        func() cluster.ArchiveStatus
	ServingProxies func() []string
	ServiceEnd     func() cluster.ServiceEnd

	Checkup       func() *cluster.Checkup
	Environment   func() *cluster.EnvironmentReport
	DataEnd       func(snapshot.Snapshot, mono.Time) *cluster.DataEnd
	UpstreamLogin func() logins.UpstreamErrors
	Connections   func() cluster.ConnectionTests
	Previews      func() cluster.Results
}

// Options configures a Reporter. keeper.Options describes the fields that it has too.
type Options struct {
	Sources
	Snapshots snapshot.Source

	Identity     Identity
	Setup        conf.Setup
	InPod        bool
	Postmaster   Postmaster
	Dependencies *health.DependencyWatcher
	StoreTimeout time.Duration
	Clock        mono.Clock
}

// Reporter combines the latest snapshot with the Sources. It is safe for concurrent use.
type Reporter struct{ opts Options }

// New returns a Reporter. It does no I/O.
func New(o Options) *Reporter {
	r := &Reporter{opts: o}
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

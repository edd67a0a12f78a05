// Package archive keeps the WAL archive free of gaps when the master changes (doc/protocol.md K18).
//
// PostgreSQL archives only what the current primary writes. The backlog of a replaced master would be recycled,
// rewound or deleted, on that master and on its standbys. So the master records its archiver's progress in a ledger
// in the store (record.go), each keeper spools the files that the ledger lacks before its instance can lose them
// (collect.go), and archives those that turn out to be part of the surviving history (drain.go).
//
// Start with Archiver. The decisions are in package policy.
package archive

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
)

// interval is the time between two passes over the ledger and over the spool.
const interval = 500 * time.Millisecond

// WALFiles is the instance's pg_wal and its means of archiving; see datadir.WALFiles.
type WALFiles interface {
	List() (postgresql.WALListing, error)
	Copy(f wal.File, path string) error
	Move(f wal.File, path string) error
	MarkDone(name string) error
	RunCommand(ctx context.Context, command, path string) error
	Resubmit(ctx context.Context, path string) error
}

// State is what the keeper knows at one moment.
type State struct {
	Data     *cluster.ClusterData // nil: none
	Revision int64                // of Data
	Local    state.State
	Running  bool               // a postmaster owns the data directory
	Sample   *postgresql.Sample // of the instance of Local.DB; nil if it doesn't respond
}

// Options configures an Archiver.
type Options struct {
	Transitions  *log.Transitions
	KeeperUID    string
	DataDir      string   // the keeper's
	WAL          WALFiles // nil: Preserve does nothing, and Run must not be called
	Store        *store.Client
	StoreTimeout time.Duration
	State        func() State
	// Ambiguous reports whether several DBs may have created the timeline.
	Ambiguous func(ctx context.Context, clusterUID string, timeline uint64) (bool, error)
	Changed   mono.Signal // notified when Status changes
}

// Archiver spools and archives the WAL files for which no archiver of PostgreSQL is responsible.
// It is safe for concurrent use.
type Archiver struct {
	opts   Options
	ledger *storedLedger

	collecting sync.Mutex // held while files enter the spool

	mu     sync.Mutex
	status cluster.ArchiveStatus
}

// New returns an Archiver. It does no I/O.
func New(o Options) *Archiver {
	return &Archiver{opts: o, ledger: newStoredLedger(o.Store, o.StoreTimeout)}
}

// Run works until ctx ends. The loops are independent, so that neither a slow archive nor an unreachable store
// delays the spooling.
func (a *Archiver) Run(ctx context.Context) {
	d := &drainer{Archiver: a}
	r := &recorder{Archiver: a}
	var wg sync.WaitGroup
	wg.Go(func() { a.ledger.watch(ctx) })
	wg.Go(func() {
		for delay := interval; mono.Sleep(ctx, delay); {
			var err error
			delay, err = a.collect(ctx)
			a.logOutcome(ctx, "cannot spool unarchived WAL", err)
		}
	})
	wg.Go(func() {
		for mono.Sleep(ctx, interval) {
			a.logOutcome(ctx, "cannot record archived WAL", r.record(ctx))
		}
	})
	wg.Go(func() {
		for mono.Sleep(ctx, interval) {
			a.logOutcome(ctx, "cannot archive spooled WAL", d.drain(ctx))
		}
	})
	wg.Wait()
}

// logOutcome logs the error of a pass with the message failure, unless the previous pass has failed too.
func (a *Archiver) logOutcome(ctx context.Context, failure string, err error) {
	switch {
	case ctx.Err() != nil || errors.Is(err, store.ErrConflict): // the next pass has newer cluster data
	case err != nil:
		a.opts.Transitions.LogTransition(failure, "failing", zap.WarnLevel, failure, zap.Error(err))
	default:
		a.opts.Transitions.LogTransition(failure, "", zap.InfoLevel, "")
	}
}

// Status returns what the keeper publishes.
func (a *Archiver) Status() cluster.ArchiveStatus {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.status
}

func (a *Archiver) updateStatus(edit func(*cluster.ArchiveStatus)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.status
	edit(&a.status)
	if a.status != before {
		a.opts.Changed.Notify()
	}
}

// Register registers the metrics of doc/reference/metrics.md, unless r is nil.
func (a *Archiver) Register(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	spooled := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_keeper_wal_files_spooled",
		Help: "Number of WAL files of former masters that this keeper has yet to archive.",
	}, func() float64 { return float64(a.Status().Spooled) })
	missing := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_keeper_wal_files_missing",
		Help: "Number of WAL files of former masters, since the last base backup, that are not known to be archived.",
	}, func() float64 { return float64(a.Status().Missing) })
	return errors.Join(r.Register(spooled), r.Register(missing))
}

// parameter returns a parameter of the cluster specification.
func (s State) parameter(name string) string {
	return s.Data.Cluster.Spec.Settings().PGParameters[name]
}

// archives reports whether the cluster specification asks for archiving.
func (s State) archives() bool {
	if s.Data == nil {
		return false
	}
	mode := strings.ToLower(s.parameter("archive_mode"))
	return !slices.Contains([]string{"", "off", "false", "no", "0"}, mode)
}

func (s State) isStandbyCluster() bool {
	return s.Data.Cluster.Spec.Settings().Role != cluster.RoleMaster
}

// routed returns the master if clients are routed to it, or else nil.
func (s State) routed() *cluster.DB {
	if s.Data.IsMasterRouted() {
		return s.Data.Master()
	}
	return nil
}

// isMaster reports whether the data here is the elected master's.
func (s State) isMaster() bool { return s.Data.Cluster.Status.Master == s.Local.DB.UID }

// hasArchiver reports whether the instance is running an archiver.
func (s State) hasArchiver() bool {
	m := s.Sample
	if m == nil {
		return false
	}
	return m.ArchiveMode == "always" || (m.ArchiveMode == "on" && m.Primary)
}

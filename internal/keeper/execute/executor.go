// Package execute changes a keeper's PostgreSQL instance and its files, by executing the steps that package reconcile
// chooses. Start with loop.go, which inspects, decides and acts, and then dispatch.go, which passes each step to
// a unit.
//
// A unit is a type with one job. It declares the few methods of PostgreSQL and of other units that it calls, and New
// gives it nothing else.
//
//	inspector    builds the Input, and reads the store before an action
//	instance     starts, stops and restarts the postmaster
//	reloader     changes its configuration
//	slotManager  creates and drops replication slots
//	promoter     promotes a standby
//	switcher     hands the master role over to another DB or site
//	provisioner  gives the first DB of a cluster its data: initdb, adoption, point-in-time recovery
//	rejoiner     gives a standby its data: as it is, by pg_rewind, from a backup, or by pg_basebackup
//	oldData      sets data directories aside, and deletes them
//	walFetcher   gives a standby WAL from the archive
//	upgrader     changes the major version
//	maintainer   does the optional work: passwords, certificates, old data
//
// The methods of Executor whose names begin with Run are all the goroutines that outlive a step.
package execute

import (
	"context"
	"sync/atomic"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/progress"
	"stolon/internal/keeper/slots"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/keeper/statefile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/peer"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Credentials provides the current logins. It is safe for concurrent use.
type Credentials interface {
	Roles() Roles
	// AsReplication and AsSuperuser return the source with that role's login.
	AsReplication(source postgresql.Source) postgresql.Source
	AsSuperuser(source postgresql.Source) postgresql.Source
}

// Roles describes the superuser and the replication role, with the passwords of one moment.
type Roles struct {
	// Version increases whenever a password changes.
	Version int
	Roles   postgresql.Roles
	// InitDB has the options with which initdb creates the superuser.
	InitDB postgresql.InitDBOptions
}

// Grants is the record of the grants that the keeper has given to proxies (protocol.md L4, L5). exempt is the UID of a
// DB whose grants don't count, or "".
type Grants interface {
	// ServingProxies returns the proxies that state that they have a lease, and serve clients.
	ServingProxies() []string
	// SetBecomingMaster refuses all grants for other masters while it is set.
	SetBecomingMaster(becoming bool)
	// Until returns when no proxy can have a lease any more.
	Until(exempt string) mono.Time
	// AwaitRelease waits until the present grants have ended. It returns an error only if ctx ends first.
	AwaitRelease(ctx context.Context, exempt string) error
	// RecordAnonymous makes the keeper wait for one lease from now on.
	RecordAnonymous()
}

// Archiver keeps the unarchived WAL of a former master. See archive.Archiver.
type Archiver interface {
	Keep(ctx context.Context, cd *cluster.ClusterData, fork wal.Fork) error
}

// Options configures an Executor. keeper.Options describes the fields that it has too.
type Options struct {
	Setup              conf.Setup
	InPod              bool
	ResyncWithoutAside bool

	Postmaster    Postmaster
	Client        Client
	DataDirectory DataDirectory
	Upgrader      Upgrader
	Credentials   Credentials
	Grants        Grants
	Archiver      Archiver
	DialPeer      peer.DialFunc

	Cluster   *clusterview.Reader
	Publisher *clusterview.Publisher
	Monitor   *monitor.Monitor
	Slots     *slots.Lister
	Stored    *statefile.Store
	Memory    *Memory
	Snapshots snapshot.Source
	Progress  *progress.Progress

	// Wake must be notified when the next step may have changed, and Published after each publication.
	Wake, Published mono.Signal
	// Changed is notified when the keeper's info has changed.
	Changed     mono.Signal
	Liveness    *health.Loop
	Transitions *log.Transitions

	// BackendsHang reports whether a test commit has stalled for another reason than a standby.
	BackendsHang func() bool
}

// Executor runs the steps, and the two parts of their work that can't wait for a step to end.
type Executor struct {
	loop     *loop
	instance *instance
	tasks    *upgradeTasks
	lostWAL  *lostWALDetector

	// awaitedCheckpointer is CommitsAwaitCheckpointer of the previous sample.
	awaitedCheckpointer atomic.Bool
}

// RunSteps executes the steps, one at a time, until ctx ends.
func (e *Executor) RunSteps(ctx context.Context) { e.loop.run(ctx) }

// RunUpgradeTasks executes each reconcile.UpgradeTask until ctx ends. It runs ANALYZE, and creates and deletes the
// directories of the other major version, but never touches the postmaster or the data directory in use.
func (e *Executor) RunUpgradeTasks(ctx context.Context) { e.tasks.run(ctx) }

// RunPositionWriter saves each published replay position in the keeper's state file, until ctx ends.
func (e *Executor) RunPositionWriter(ctx context.Context) { e.lostWAL.run(ctx) }

// OnClusterSeen must be called after each read of the store. It cancels the work that has become obsolete.
func (e *Executor) OnClusterSeen() {
	e.loop.canceler.cancelIfObsolete()
	e.tasks.reconsider()
}

// OnSample must be called after each sample of the instance. It does what OnClusterSeen does, and wakes the steps only
// for reconcile.ReleaseCommits.
func (e *Executor) OnSample() {
	awaitsCheckpointer := e.loop.monitor.Observation().CommitsAwaitCheckpointer()
	if e.awaitedCheckpointer.Swap(awaitsCheckpointer) != awaitsCheckpointer {
		e.loop.wake.Notify()
	}
	e.OnClusterSeen()
}

// StopInstance stops the instance when the keeper shuts down. RunSteps must have returned.
func (e *Executor) StopInstance(ctx context.Context) error {
	return e.instance.shutDown(ctx, postgresql.Fast, StopTimeout)
}

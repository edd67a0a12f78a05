package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// fake is the state of a PostgreSQL instance, in memory.
type fake struct {
	hasDivergedCommit bool
	leftoverOID       uint32 // of a file that a crash has left, or 0

	invalidHBA       string // a line of pg_hba.conf that PostgreSQL rejects
	upstreamPassword string // of the replication role at the followed DB; "" accepts any

	mu sync.Mutex

	dataDir    postgresql.DataDirStatus
	sample     postgresql.Sample
	sampleTime time.Duration
	config     conf.Config
	exited     chan struct{}
	slots      []postgresql.Slot
	asides     []postgresql.Aside
	existing   postgresql.ExistingConfig
	pending    map[string]string         // the result of PendingRestart
	history    []cluster.TimelineHistory // of a base backup
	free       uint64                    // bytes on the disk

	selectedMajor int // the last argument of SelectVersion that was not 0

	// These fields record what was done.
	calls     []string // the successful calls that change something
	attempts  int      // base backups, including failed ones
	rates     []uint32 // of the base backups that have begun
	restores  int      // of standbys, including failed ones
	setAsides int
	hangCount int    // of the calls that have hung
	recovered []bool // for each start, whether it had recovery settings

	// These fields inject faults.
	fails               map[string]error // by the name of the call
	inspectDelay        time.Duration    // of the data directory
	hangs               string           // the name of the call that waits until it is canceled
	block               bool             // base backups and the creation of slots wait until they are canceled
	silent              bool             // it runs, but answers no query
	silentAfterReload   bool
	hung                bool    // it answers only on existing connections
	cannotStream        bool    // until the next base backup
	noRewindRequired    bool    // pg_rewind succeeds without a change
	discardsWAL         bool    // a promotion discards an incomplete record
	disconnectsStandbys bool    // when stale WAL senders are terminated
	restartStaysPending bool    // even after a start
	sizeEstimated       bool    // the source of a base backup doesn't report its size
	unfinishedBackupID  string  // of a complete base backup that was not moved into place
	staleShows          int     // how often a new session still sees no synchronous standbys after a reload
	releaseRuns         error   // the result of EndRelease
	commitsWait         bool    // although the list of synchronous standbys is empty
	unseenWaits         int     // how many test commits are not seen to wait for the list
	typo                string  // the suffix that makes a value of work_mem invalid
	lastRecord          wal.LSN // the result of LastRecord
	archivedRecord      wal.LSN // the end of the last record in the archive
	onBaseBackup        func()  // called when a base backup can no longer be canceled
	onRestore           func()  // changes the data that ResyncFromBackup has placed
	onReadWAL           func()  // called by HasWALUpTo
	onStop              func()  // called when a shutdown has begun
	slotListings        int     // the calls of Slots, one for each inspection
	onCertificates      func()  // called by ReloadCertificates
}

// tooLarge is a value of shared_buffers that a reload accepts, but with which the start fails.
const tooLarge = "800GB"

func newFake() *fake { return &fake{free: 10, fails: map[string]error{}} }

func (f *fake) do(name string, g func()) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.fails[name]; err != nil {
		return err
	}
	f.calls = append(f.calls, name)
	g()
	return nil
}

// takeCalls returns the recorded calls, and clears them.
func (f *fake) takeCalls() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := f.calls
	f.calls = nil
	return out
}

func (f *fake) set(g func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	g()
}

// kill ends the postmaster.
func (f *fake) kill() {
	f.set(f.down)
}

func (f *fake) down() {
	if f.dataDir.Running {
		f.dataDir.Running, f.dataDir.PID = false, 0
		close(f.exited)
		f.exited = nil
	}
}

func (f *fake) blocked(ctx context.Context) error {
	f.mu.Lock()
	block := f.block
	f.mu.Unlock()
	if !block {
		return nil
	}
	<-ctx.Done()
	return ctx.Err()
}

// doUnlessHanging is do, unless the call is the one that hangs.
func (f *fake) doUnlessHanging(ctx context.Context, name string, g func()) error {
	f.mu.Lock()
	hangs := f.hangs == name
	if hangs {
		f.hangCount++
	}
	f.mu.Unlock()
	if hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	return f.do(name, g)
}

func (f *fake) placeBackup(id string) {
	f.dataDir = postgresql.DataDirStatus{
		Initialized:        true,
		StandbySignal:      true,
		SystemID:           "7",
		Checkpoint:         90,
		CheckpointTimeline: 2,
		HasAsides:          len(f.asides) > 0,
		BackupID:           id,
	}
	f.sample = postgresql.Sample{ServerSystemID: "7", TimelineID: 2, Position: 100, History: f.history}
}

// setAside returns the name of the directory, or "" if there is no data.
func (f *fake) setAside(note string) (name string) {
	if f.dataDir.Initialized {
		f.setAsides++
		name = fmt.Sprintf("postgres.aside.%d", f.setAsides)
		f.asides = append(f.asides, postgresql.Aside{Name: name, Note: note})
	}
	f.dataDir = postgresql.DataDirStatus{HasAsides: len(f.asides) > 0}
	return name
}

func (f *fake) configured() {
	f.sample.Primary = !f.dataDir.StandbySignal
	f.sample.AtEnd = f.dataDir.StandbySignal
	f.sample.SyncNames = f.config.Parameters[conf.SyncStandbyNames]
	f.sample.FileParameters = maps.Clone(f.config.Parameters)
	f.sample.ReceiverUp = false
	if r := f.config.Recovery; r != nil {
		maps.Copy(f.sample.FileParameters, r.Parameters())
		f.sample.ReceiverUp = r.PrimaryConninfo != "" && !f.sample.Primary && !f.cannotStream
	}
}

// stream connects the standbys with those DB UIDs, which have flushed WAL up to flush.
func (f *fake) stream(flush wal.LSN, dbs ...string) {
	f.set(func() {
		f.sample.Standbys = nil
		for i, db := range dbs {
			f.sample.Standbys = append(f.sample.Standbys, postgresql.ReplicationRow{
				ApplicationName: conf.ApplicationName(db), State: "streaming", SyncState: "sync", Sent: flush, Flush: flush,
				Replay: flush,
				PID:    1000 + i, Slot: conf.SlotName(db)})
		}
	})
}

// fakePostmaster implements Postmaster on the state of a fake.
type fakePostmaster struct{ *fake }

func (f fakePostmaster) Version(context.Context) (major, minor int, err error) {
	f.set(func() { major = cmp.Or(f.selectedMajor, 15) })
	return major, 3, nil
}

func (f fakePostmaster) SelectVersion(major int) {
	f.set(func() { f.selectedMajor = cmp.Or(major, f.selectedMajor) })
}

func (f fakePostmaster) Exited() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.exited == nil {
		return nil
	}
	return f.exited
}

func (f fakePostmaster) StopForSwitchover(context.Context, string) (wal.LSN, error) {
	return f.sample.Position, f.do("hand over", func() { f.dataDir.State = postgresql.ShutDown; f.down() })
}

func (f fakePostmaster) ExitError() error { return errors.New("FATAL: bad checkpoint") }

func (f fakePostmaster) EndConnectionAttempt() error { return nil }

func (f fakePostmaster) TerminateWALReceiver(int) {}

func (f fakePostmaster) Start(ctx context.Context, c conf.Config, _ bool) error {
	if c.Parameters["shared_buffers"] == tooLarge {
		return errors.New("postgres exited unexpectedly")
	}
	return f.doUnlessHanging(ctx, "start", func() {
		f.config = c
		f.recovered = append(f.recovered, c.Recovery != nil)
		f.dataDir.Running = true
		f.dataDir.BackupLabel = false
		f.dataDir.PID = f.dataDir.PID + 1
		f.exited = make(chan struct{})
		f.dataDir.StandbySignal = c.Recovery != nil
		f.dataDir.RecoverySignal = c.Recovery != nil && !c.Recovery.Standby
		f.dataDir.State = postgresql.InProduction
		if c.Recovery != nil {
			f.dataDir.State = postgresql.InArchiveRecovery
		}
		f.sample.PendingRestart = f.restartStaysPending
		f.configured()
	})
}

// WaitReady finishes a recovery to a target.
func (f fakePostmaster) WaitReady(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dataDir.Running && f.dataDir.RecoverySignal {
		f.dataDir.RecoverySignal = false
		f.dataDir.StandbySignal = false
		f.sample.Primary = true
	}
	return f.fails["ready"]
}

func (f fakePostmaster) Stop(ctx context.Context, mode postgresql.StopMode) error {
	f.mu.Lock()
	running := f.dataDir.Running
	f.mu.Unlock()
	if !running {
		return nil
	}
	if mode != postgresql.Immediate { // the fake has no archiver
		mode = postgresql.Fast
	}
	if f.onStop != nil {
		f.onStop()
	}
	return f.doUnlessHanging(ctx, "stop "+string(mode), func() {
		f.down()
		f.dataDir.State, f.dataDir.StateTime = postgresql.ShutDown, time.Now().Truncate(time.Second)
		if f.dataDir.StandbySignal {
			f.dataDir.State = postgresql.ShutDownInRecovery
		}
	})
}

func (f fakePostmaster) Reload(_ context.Context, c conf.Config) error {
	return f.do("reload", func() { f.config, f.silent = c, f.silent || f.silentAfterReload; f.configured() })
}

// ValidateParameters rejects the parameter "wrong", and a work_mem that ends with f.typo.
func (f fakePostmaster) ValidateParameters(
	_ context.Context, parameters map[string]string,
) (map[string]conf.RejectedValue, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := map[string]conf.RejectedValue{}
	if value, ok := parameters["wrong"]; ok {
		out["wrong"] = conf.RejectedValue{Value: value, Reason: "unrecognized configuration parameter \"wrong\""}
	}
	if value := parameters["work_mem"]; f.typo != "" && strings.HasSuffix(value, f.typo) {
		out["work_mem"] = conf.RejectedValue{Value: value, Reason: "invalid value"}
	}
	return out, nil
}

func (f fakePostmaster) ReloadCertificates(context.Context, map[string]string) (bool, error) {
	if f.onCertificates != nil {
		f.onCertificates()
	}
	return false, nil
}

func (f fakePostmaster) Promote(context.Context) error {
	return f.do("promote", func() {
		f.dataDir.StandbySignal = false
		f.sample.Primary = true
		f.sample.ReceiverUp = false
		f.sample.TimelineID++
		f.dataDir.CheckpointTimeline = f.sample.TimelineID
	})
}

func (f fakePostmaster) WakeRecovery(context.Context) error {
	return f.do("wake recovery", func() {})
}

// fakeClient implements Client on the state of a fake.
type fakeClient struct{ *fake }

func (fakeClient) PrepareTestCommit(context.Context, bool) error { return errors.ErrUnsupported }

func (fakeClient) TestCommit(context.Context) (bool, error) { return false, errors.ErrUnsupported }

func (f fakeClient) CheckLogin(ctx context.Context) error {
	if err := f.ProbeConnection(ctx); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.fails["log in"]
}

// InspectPeer finds standbys that have no more WAL than the instance.
func (f fakeClient) InspectPeer(context.Context, postgresql.Source) (postgresql.PeerState, error) {
	return postgresql.PeerState{}, nil
}

func (f fakeClient) IsPrefixOf(context.Context, postgresql.Source, postgresql.Sample) (bool, error) {
	return false, nil
}

func (f fakeClient) ResumeReplay(context.Context) error { return nil }

func (f fakeClient) IdentifySystem(context.Context, postgresql.Source) (postgresql.Identity, error) {
	return postgresql.Identity{}, errors.ErrUnsupported
}

func (f fakeClient) CheckUpstreamLogin(context.Context, string) error { return nil }

func (f fakeClient) CheckReplicationLogin(_ context.Context, from postgresql.Source) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.upstreamPassword != "" && from.Password != f.upstreamPassword {
		return loginError(cluster.LoginRejected, "password authentication failed")
	}
	return f.fails["replication login"]
}

func (f fakeClient) PendingRestart(context.Context) (map[string]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.pending), nil
}

// RegexpError rejects a pattern that begins with "(".
func (f fakeClient) RegexpError(_ context.Context, pattern string) (string, error) {
	if strings.HasPrefix(pattern, "(") {
		return "parentheses () not balanced", nil
	}
	return "", nil
}

// HBAFileError rejects a line that begins with "wrong", or is invalidHBA.
func (f fakeClient) HBAFileError(context.Context) (int, string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := slices.IndexFunc(f.config.HBA, func(l string) bool { return strings.HasPrefix(l, "wrong") || l == f.invalidHBA })
	return n + 1, "invalid connection type \"wrong\"", nil
}

func (f fakeClient) Sample(ctx context.Context) (postgresql.Sample, error) {
	var duration time.Duration
	f.set(func() { duration = f.sampleTime })
	if duration > 0 && !mono.Sleep(ctx, duration) {
		return postgresql.Sample{}, ctx.Err()
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.dataDir.Running || f.silent {
		return postgresql.Sample{}, errors.New("no answer")
	}
	s := f.sample
	if s.Replayed == 0 {
		s.Replayed = s.Position
	}
	s.Standbys = slices.Clone(s.Standbys)
	return s, nil
}

func (f fakeClient) ProbeConnection(ctx context.Context) error {
	f.mu.Lock()
	running := f.dataDir.Running
	hung := f.hung
	fails := f.fails["accept"]
	f.mu.Unlock()
	if !running {
		return errors.New("connection refused")
	}
	if hung {
		<-ctx.Done()
		return ctx.Err()
	}
	return fails
}

func (f fakeClient) Show(_ context.Context, name string) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if name == conf.SyncStandbyNames && f.staleShows > 0 {
		f.staleShows--
		return "", nil
	}
	return f.config.Parameters[name], nil
}

func (f fakeClient) Checkpoint(ctx context.Context, _ bool) error {
	return f.doUnlessHanging(ctx, "checkpoint", func() {
		if f.staleShows > 0 {
			f.calls = append(f.calls, "before its list was shown")
		}
	})
}

func (f fakeClient) TerminateStaleWALSenders(context.Context) (bool, error) {
	f.mu.Lock()
	torn := f.discardsWAL
	f.mu.Unlock()
	if !torn {
		return false, nil
	}
	err := f.do("terminate stale senders", func() {
		if f.disconnectsStandbys {
			f.sample.Standbys = nil
		}
	})
	return err == nil, err
}

func (fakeClient) TerminateClients(context.Context, postgresql.Termination) (terminated, killed int, err error) {
	return 0, 0, nil
}

// CancelRecoveryConflicts lets replay continue.
func (f fakeClient) CancelRecoveryConflicts(context.Context) (int, error) {
	return 1, f.do("cancel conflicts", func() { f.sample.Replayed = f.sample.Position })
}

func (fakeClient) LockWait() postgresql.LockWait            { return postgresql.LockWait{} }
func (fakeClient) TerminateBackend(postgresql.Backend) bool { return false }

func (f fakeClient) TerminateWALSender(_ context.Context, pid int) error {
	return f.do("terminate sender", func() {
		f.sample.Standbys = slices.DeleteFunc(slices.Clone(f.sample.Standbys), func(r postgresql.ReplicationRow) bool {
			return r.PID == pid
		})
	})
}

func (f fakeClient) CommitIgnoresStandbys(context.Context) (ignores bool, err error) {
	err = f.do("ignoring commit", func() { ignores = !f.commitsWait })
	return ignores, err
}

func (f fakeClient) ReleaseCommits(context.Context) error {
	return f.do("release commits", func() { f.sample.CommitWait = 0 })
}

func (f fakeClient) EndRelease(context.Context) (err error) {
	f.set(func() { err = f.releaseRuns })
	return err
}

func (f fakeClient) CommitAwaitsStandby(ctx context.Context) (waits bool, err error) {
	err = f.doUnlessHanging(ctx, "waiting commit", func() {
		f.unseenWaits--
		waits = f.unseenWaits < 0
	})
	return waits, err
}

func (f fakeClient) RequestStandbyFeedback(context.Context) error {
	return f.do("request feedback", func() {})
}

func (f fakeClient) SetRequestTimeout(time.Duration) {}

func (f fakeClient) SetPassword(string) {}

func (f fakeClient) SetRoles(context.Context, postgresql.Roles) error {
	return f.do("roles", func() {})
}

func (f fakeClient) Slots(context.Context) ([]postgresql.Slot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.slotListings++
	return slices.Clone(f.slots), nil
}

func (f fakeClient) CreateSlot(ctx context.Context, name string) error {
	if err := f.blocked(ctx); err != nil {
		return err
	}
	return f.do("slot "+name, func() { f.slots = append(f.slots, postgresql.Slot{Name: name}) })
}

func (f fakeClient) FreeSlots(context.Context) (int, error) { return 20, nil }

func (f fakeClient) AdvanceSlot(_ context.Context, name string, _ wal.LSN) error {
	return f.do("advance "+name, func() {})
}

func (f fakeClient) DropSlot(_ context.Context, name string) error {
	return f.do("drop "+name, func() {
		f.slots = slices.DeleteFunc(f.slots, func(s postgresql.Slot) bool { return s.Name == name })
	})
}

func (f fakeClient) CreateMarkers(context.Context, []string) ([]string, error) { return nil, nil }

func (f fakeClient) EnableSlotFailover(context.Context, string) error { return nil }

func (f fakeClient) Inventory(context.Context, int) cluster.Inventory { return cluster.Inventory{} }

func (f fakeClient) UnloggedRelations(context.Context, int) cluster.Inventory {
	return cluster.Inventory{}
}

func (f fakeClient) UnloggedRows(context.Context, int) cluster.Inventory { return cluster.Inventory{} }

// fakeDataDir implements DataDirectory and monitor.DataReader on the state of a fake.
type fakeDataDir struct{ *fake }

func (f fakeDataDir) Inspect(context.Context) (postgresql.DataDirStatus, error) {
	var delay time.Duration
	f.set(func() { delay = f.inspectDelay })
	time.Sleep(delay)

	f.mu.Lock()
	defer f.mu.Unlock()
	return f.dataDir, f.fails["inspect"]
}

func (f fakeDataDir) FetchWAL(_ context.Context, missing postgresql.MissingWAL) (postgresql.FetchedWAL, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.archivedRecord <= missing.Position {
		return postgresql.FetchedWAL{}, nil
	}
	return postgresql.FetchedWAL{Segments: 1, End: f.archivedRecord}, nil
}

func (f fakeDataDir) WithdrawWAL() error { return nil }

func (f fakeDataDir) RemoveIncompleteRecord(context.Context, []wal.HistoryEntry) (wal.LSN, error) {
	return 0, nil
}

func (f fakeDataDir) LastRecord(context.Context, wal.LSN) (uint64, wal.LSN, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sample.TimelineID, f.lastRecord, nil
}

func (f fakeDataDir) HasWALUpTo(_ context.Context, position wal.LSN) (bool, error) {
	f.mu.Lock()
	reading := f.onReadWAL
	f.mu.Unlock()
	if reading != nil {
		reading()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sample.Position >= position, nil
}

func (f fakeDataDir) InitDB(context.Context, postgresql.InitDBOptions) error {
	return f.do("initdb", func() {
		f.dataDir = postgresql.DataDirStatus{
			Initialized: true, SystemID: "7", Checkpoint: 10, CheckpointTimeline: 1, State: postgresql.ShutDown,
		}
		f.sample = postgresql.Sample{ServerSystemID: "7", TimelineID: 1, Position: 20}
	})
}

func (f fakeDataDir) RestoreBackup(context.Context, string, func(string)) error {
	return f.do("restore", func() {
		f.dataDir = postgresql.DataDirStatus{
			Initialized: true, SystemID: "7", Checkpoint: 10, CheckpointTimeline: 1, State: postgresql.InProduction,
			RecoverySignal: true,
		}
		f.sample = postgresql.Sample{ServerSystemID: "7", TimelineID: 1, Position: 20}
	})
}

func (f fakeDataDir) BaseBackup(
	ctx context.Context, from postgresql.Source, meta postgresql.BackupMetadata, _ func(string),
) error {
	f.set(func() { f.rates = append(f.rates, from.MaxRate) })
	if err := f.blocked(ctx); err != nil {
		return err
	}
	if f.onBaseBackup != nil {
		f.onBaseBackup()
	}
	f.set(func() { f.attempts++ })
	return f.do("basebackup "+from.Host, func() {
		f.cannotStream, f.unfinishedBackupID = false, ""
		f.setAside(meta.AsideNote)
		f.placeBackup(meta.ID)
	})
}

func (f fakeDataDir) CheckResyncFromBackup([]string, bool) error { return nil }

func (f fakeDataDir) LastWrittenSegment() (wal.LSN, uint64, error) { return 0, 0, nil }

func (f fakeDataDir) ResyncFromBackup(ctx context.Context, _, id string, _ func(string)) error {
	f.set(func() {
		f.restores++
		f.dataDir = postgresql.DataDirStatus{Incomplete: true, HasAsides: len(f.asides) > 0}
	})
	if err := f.blocked(ctx); err != nil {
		return err
	}
	return f.do("restore standby", func() {
		f.placeBackup(id)
		if f.onRestore != nil {
			f.onRestore()
		}
	})
}

func (f fakeDataDir) FinishBaseBackup(id string) (bool, error) {
	f.mu.Lock()
	finishes := id == f.unfinishedBackupID && !f.dataDir.Initialized
	f.mu.Unlock()
	if !finishes {
		return false, nil
	}
	return true, f.do("finish basebackup", func() { f.placeBackup(id) })
}

func (f fakeDataDir) KeepLogs(context.Context) error { return nil }

func (f fakeDataDir) EstimateSpace(context.Context, postgresql.Source) (postgresql.Space, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := postgresql.Space{Path: "/data", Needed: 10, Estimated: f.sizeEstimated, Free: f.free, Current: 5}
	for _, a := range f.asides {
		s.Asides = append(s.Asides, postgresql.AsideSize{Name: a.Name, Bytes: 5})
	}
	return s, f.fails["space"]
}

func (f fakeDataDir) WALEndAtCrash(_ context.Context, _ uint64, recorded wal.LSN) (postgresql.WALEnd, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	end := cmp.Or(recorded, f.sample.Position)
	return postgresql.WALEnd{Timeline: f.sample.TimelineID, Position: end, Exact: true}, nil
}

func (f fakeDataDir) RecoverCrash(context.Context, conf.Config, wal.LSN, func(string)) error {
	return f.do("recover crash", func() {
		f.dataDir.State, f.dataDir.StandbySignal = postgresql.ShutDown, false
		f.dataDir.Checkpoint = f.sample.Position + 1
		f.sample.Position += 2
	})
}

func (f fakeDataDir) CheckRewind(context.Context, wal.Branch) (err error) {
	f.set(func() { err = f.fails["check rewind"] })
	return err
}

func (f fakeDataDir) PrepareRewind(context.Context, postgresql.Source) error {
	return f.do("prepare", func() {})
}

func (f fakeDataDir) Rewind(context.Context, postgresql.Source, func(string)) error {
	return f.do("rewind", func() {
		if f.noRewindRequired {
			return
		}
		f.dataDir.BackupLabel = true
		f.dataDir.State = postgresql.InArchiveRecovery
		f.dataDir.CheckpointTimeline = 2
		f.sample.TimelineID = 2
		f.sample.Position = 100
	})
}

func (f fakeDataDir) SetAside(_ context.Context, note string) (name string, err error) {
	err = f.do("aside", func() { name = f.setAside(note) })
	return name, err
}

func (f fakeDataDir) Asides(context.Context) ([]postgresql.Aside, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.asides), nil
}

func (f fakeDataDir) DropAside(ctx context.Context, name string) error {
	return f.doUnlessHanging(ctx, "dropaside", func() {
		f.asides = slices.DeleteFunc(f.asides, func(a postgresql.Aside) bool { return a.Name == name })
		f.dataDir.HasAsides = len(f.asides) > 0
	})
}

func (f fakeDataDir) ExistingConfig(context.Context) (postgresql.ExistingConfig, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.existing, nil
}

func (f fakeDataDir) RollbackAdoption(context.Context) error { return f.do("roll back", func() {}) }

func (f fakeDataDir) SampleRecovery(context.Context, *postgresql.Sample) (*postgresql.Sample, error) {
	return nil, nil
}

func (f fakeDataDir) StandbyMinimums(context.Context) (map[string]int, error) {
	return map[string]int{
		"max_connections": 100, "max_worker_processes": 8, "max_wal_senders": 10,
		"max_prepared_transactions": 0, "max_locks_per_transaction": 64,
	}, nil
}

func (f fakeDataDir) RemoveUserSlots(context.Context) (removed []string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dataDir.Running {
		return nil, errors.New("the postmaster runs")
	}
	f.slots = slices.DeleteFunc(f.slots, func(s postgresql.Slot) bool {
		if _, ours := conf.DBUID(s.Name); ours || s.Synced {
			return false
		}
		removed = append(removed, s.Name)
		return true
	})
	return removed, nil
}

// memFiles implements Files in memory.
type memFiles struct {
	mu sync.Mutex
	m  map[string][]byte
	// If stalled is not nil, writes of state.FileName block until it is closed.
	stalled chan struct{}
	// full makes every write fail.
	full bool
}

func newFiles() *memFiles { return &memFiles{m: map[string][]byte{}} }

func (f *memFiles) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *memFiles) Load(name string) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.m[name], nil
}

func (f *memFiles) Save(name string, data []byte) error {
	f.mu.Lock()
	stalled := f.stalled
	f.mu.Unlock()
	if stalled != nil && name == state.FileName {
		<-stalled
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.full {
		return unix.ENOSPC
	}
	f.m[name] = data
	return nil
}

func (f fakeClient) InspectUpstream(context.Context, string) (postgresql.UpstreamState, error) {
	return postgresql.UpstreamState{}, errors.ErrUnsupported
}

func (f fakeDataDir) RecordAt(uint64, wal.LSN) (wal.Record, error) {
	return wal.Record{}, errors.ErrUnsupported
}

func (fakeClient) Activity() postgresql.Activity { return postgresql.Activity{} }

package keeper

import (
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
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// fake is an instance made of variables.
type fake struct {
	mu     sync.Mutex
	calls  []string // of what changes something
	look   postgresql.DataDirStatus
	sample postgresql.Sample
	config conf.Config
	exited chan struct{}
	slots  []postgresql.Slot
	// block makes a base backup and a slot's creation wait until it is given up.
	block bool
	// fails is the error of the next calls by name.
	history []cluster.TimelineHistory // of a copy
	torn    bool                      // a promotion drops the beginning of a record
	// sendersEnd reports that standbys have to come again after their doubtful senders were ended.
	sendersEnd bool
	sticky     bool // a pending restart stays one
	fails      map[string]error
	silent     bool // it runs but does not answer
	falters    bool // it falls silent when it is reloaded
	hung       bool // it answers on old connections only
	free       uint64
	guessed    bool // the source of a copy does not tell its size
	// reading, unless nil, is called while the keeper reads the WAL.
	reading func()
	unfit   bool // the data does not stream until it is copied
	asides  []postgresql.Aside
	// outOfPlace, unless "", is the note of a complete copy whose BaseBackup was interrupted.
	outOfPlace string
	// setAsides counts them.
	setAsides int
	existing  postgresql.ExistingConfig
	pending   map[string]string
	// attempts counts the base backups, those that fail too.
	attempts int
	// stale is how often a new session still sees no synchronous standbys after a
	// reload.
	stale int
	// recovered tells of each start whether it was one to recover.
	recovered []bool
	typo      string // see Refused
}

// tooMuch is what no fake starts with, and a running one takes.
const tooMuch = "800GB"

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

// took returns the calls since the last time.
func (f *fake) took() []string {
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
	if f.look.Running {
		f.look.Running, f.look.PID = false, 0
		close(f.exited)
		f.exited = nil
	}
}

func (f *fake) Version(context.Context) (int, int, error) { return 15, 3, nil }

func (f *fake) Inspect(context.Context) (postgresql.DataDirStatus, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.look, f.fails["look"]
}

func (f *fake) Exited() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.exited == nil {
		return nil
	}
	return f.exited
}

func (f *fake) HasWALUpTo(_ context.Context, position wal.LSN) (bool, error) {
	f.mu.Lock()
	reading := f.reading
	f.mu.Unlock()
	if reading != nil {
		reading()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sample.Position >= position, nil
}

func (f *fake) StopForSwitchover(context.Context, string) (wal.LSN, error) {
	return f.sample.Position, f.do("hand over", func() { f.look.State = postgresql.ShutDown; f.down() })
}

func (f *fake) InitDB(context.Context, postgresql.InitDBOptions) error {
	return f.do("initdb", func() {
		f.look = postgresql.DataDirStatus{Initialized: true, SystemID: "7", Checkpoint: 10, CheckpointTimeline: 1, State: postgresql.ShutDown}
		f.sample = postgresql.Sample{SystemID: "7", TimelineID: 1, Position: 20}
	})
}

func (f *fake) Restore(context.Context, string, func(string)) error {
	return f.do("restore", func() {
		f.look = postgresql.DataDirStatus{Initialized: true, SystemID: "7", Checkpoint: 10, CheckpointTimeline: 1, State: postgresql.InProduction}
		f.sample = postgresql.Sample{SystemID: "7", TimelineID: 1, Position: 20}
	})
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

func (f *fake) BaseBackup(ctx context.Context, from postgresql.Source, notes postgresql.BackupMetadata, _ func(string)) error {
	if err := f.blocked(ctx); err != nil {
		return err
	}
	f.set(func() { f.attempts++ })
	return f.do("basebackup "+from.Host, func() {
		f.unfit, f.outOfPlace = false, ""
		f.setAside(notes.AsideNote)
		f.placeCopy(notes.ID)
	})
}

func (f *fake) placeCopy(note string) {
	f.look = postgresql.DataDirStatus{Initialized: true, StandbySignal: true, SystemID: "7", Checkpoint: 90, CheckpointTimeline: 2, HasAsides: len(f.asides) > 0, BackupID: note}
	f.sample = postgresql.Sample{SystemID: "7", TimelineID: 2, Position: 100, History: f.history}
}

func (f *fake) FinishBaseBackup(note string) (bool, error) {
	f.mu.Lock()
	finishes := note == f.outOfPlace && !f.look.Initialized
	f.mu.Unlock()
	if !finishes {
		return false, nil
	}
	return true, f.do("finish copy", func() { f.placeCopy(note) })
}

func (f *fake) EstimateSpace(context.Context, postgresql.Source) (postgresql.Space, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := postgresql.Space{Path: "/data", Needed: 10, Estimated: f.guessed, Free: f.free, Current: 5}
	for _, a := range f.asides {
		s.Asides = append(s.Asides, postgresql.AsideSize{Name: a.Name, Bytes: 5})
	}
	return s, f.fails["space"]
}

func (f *fake) CheckLogin(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.fails["log in"]
}

// InspectPeer finds standbys that have no more WAL than the instance.
func (f *fake) InspectPeer(context.Context, postgresql.Source) (postgresql.PeerState, error) {
	return postgresql.PeerState{}, nil
}

func (f *fake) IsPrefixOf(context.Context, postgresql.Source, postgresql.Sample) (bool, error) {
	return false, nil
}

func (f *fake) ResumeReplay(context.Context) error { return nil }

func (f *fake) TerminateWALReceiver(int) {}

func (f *fake) CheckReplicationLogin(context.Context, postgresql.Source) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.fails["serves WAL"]
}

func (f *fake) PrepareRewind(context.Context, postgresql.Source) error {
	return f.do("prepare", func() {})
}

func (f *fake) Rewind(context.Context, postgresql.Source, func(string)) error {
	return f.do("rewind", func() {
		f.look.CheckpointTimeline, f.sample.TimelineID, f.sample.Position = 2, 2, 100
	})
}

// setAside returns the name, "" when there is no data.
func (f *fake) setAside(note string) (name string) {
	if f.look.Initialized {
		f.setAsides++
		name = fmt.Sprintf("postgres.aside.%d", f.setAsides)
		f.asides = append(f.asides, postgresql.Aside{Name: name, Note: note})
	}
	f.look = postgresql.DataDirStatus{HasAsides: len(f.asides) > 0}
	return name
}

func (f *fake) SetAside(_ context.Context, note string) (name string, err error) {
	err = f.do("aside", func() { name = f.setAside(note) })
	return name, err
}

func (f *fake) Asides(context.Context) ([]postgresql.Aside, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.asides), nil
}

func (f *fake) DropAside(_ context.Context, name string) error {
	return f.do("dropaside", func() {
		f.asides = slices.DeleteFunc(f.asides, func(a postgresql.Aside) bool { return a.Name == name })
		f.look.HasAsides = len(f.asides) > 0
	})
}

func (f *fake) Start(_ context.Context, c conf.Config, _ bool) error {
	if c.Parameters["shared_buffers"] == tooMuch {
		return errors.New("postgres exited unexpectedly")
	}
	return f.do("start", func() {
		f.config = c
		f.recovered = append(f.recovered, c.Recovery != nil)
		f.look.Running, f.look.PID, f.exited = true, f.look.PID+1, make(chan struct{})
		f.look.StandbySignal = c.Recovery != nil
		f.look.RecoverySignal = c.Recovery != nil && !c.Recovery.Standby
		f.look.State = postgresql.InProduction
		if c.Recovery != nil {
			f.look.State = postgresql.InArchiveRecovery
		}
		f.sample.PendingRestart = f.sticky
		f.configured()
	})
}

func (f *fake) configured() {
	f.sample.Primary = !f.look.StandbySignal
	f.sample.AtEnd = f.look.StandbySignal
	f.sample.SyncNames = f.config.Parameters[pgconfig.SyncStandbyNames]
	f.sample.FileParameters = maps.Clone(f.config.Parameters)
	f.sample.ReceiverUp = false
	if r := f.config.Recovery; r != nil {
		maps.Copy(f.sample.FileParameters, r.Parameters())
		f.sample.ReceiverUp = r.PrimaryConninfo != "" && !f.sample.Primary && !f.unfit
	}
}

// Ready is when a recovery to a target is over.
func (f *fake) WaitReady(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.look.Running && f.look.RecoverySignal {
		f.look.RecoverySignal, f.look.StandbySignal, f.sample.Primary = false, false, true
	}
	return f.fails["ready"]
}

func (f *fake) ExistingConfig(context.Context) (postgresql.ExistingConfig, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.existing, nil
}

func (f *fake) RollbackAdoption(context.Context) error { return f.do("give back", func() {}) }

func (f *fake) Stop(_ context.Context, mode postgresql.StopMode) error {
	f.mu.Lock()
	running := f.look.Running
	f.mu.Unlock()
	if !running {
		return nil
	}
	if mode == postgresql.FastWithoutArchiver { // it has none
		mode = postgresql.Fast
	}
	return f.do("stop "+string(mode), func() {
		f.down()
		f.look.State, f.look.StateTime = postgresql.ShutDown, time.Now().Truncate(time.Second)
		if f.look.StandbySignal {
			f.look.State = postgresql.ShutDownInRecovery
		}
	})
}

func (f *fake) Reload(_ context.Context, c conf.Config) error {
	return f.do("reload", func() { f.config, f.silent = c, f.silent || f.falters; f.configured() })
}

// Refused takes no parameter that is called wrong, and no work_mem that ends with its typo.
func (f *fake) ValidateParameters(_ context.Context, parameters map[string]string) (map[string]conf.Refusal, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := map[string]conf.Refusal{}
	if value, ok := parameters["wrong"]; ok {
		out["wrong"] = conf.Refusal{Value: value, Reason: "unrecognized configuration parameter \"wrong\""}
	}
	if value := parameters["work_mem"]; f.typo != "" && strings.HasSuffix(value, f.typo) {
		out["work_mem"] = conf.Refusal{Value: value, Reason: "invalid value"}
	}
	return out, nil
}

func (f *fake) RestartOnlyParameters(context.Context) ([]string, error) {
	return []string{"fixed"}, nil
}

func (f *fake) ConfigFileErrors(context.Context) (map[string]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := map[string]string{}
	if _, ok := f.config.Parameters["wrong"]; ok {
		out["wrong"] = "unrecognized configuration parameter"
	} else if f.typo != "" && strings.HasSuffix(f.config.Parameters["work_mem"], f.typo) && !f.sample.PendingRestart {
		out["work_mem"] = "setting could not be applied"
	}
	return out, nil
}

// Pending is what differs from the configuration that it was started with.
func (f *fake) PendingRestart(context.Context) (map[string]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.pending), nil
}

// HBAFileError takes no line that begins so.
func (f *fake) HBAFileError(context.Context) (int, string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := slices.IndexFunc(f.config.HBA, func(l string) bool { return strings.HasPrefix(l, "wrong") })
	return n + 1, "invalid connection type \"wrong\"", nil
}

func (f *fake) ReloadCertificates(context.Context, map[string]string) (bool, error) {
	return false, nil
}

func (f *fake) Promote(context.Context) error {
	return f.do("promote", func() {
		f.look.StandbySignal, f.sample.Primary, f.sample.ReceiverUp = false, true, false
		f.sample.TimelineID++
		f.look.CheckpointTimeline = f.sample.TimelineID
	})
}

func (f *fake) Sample(context.Context) (postgresql.Sample, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.look.Running || f.silent {
		return postgresql.Sample{}, errors.New("no answer")
	}
	s := f.sample
	if s.Replayed == 0 {
		s.Replayed = s.Position
	}
	s.Standbys = slices.Clone(s.Standbys)
	return s, nil
}

func (f *fake) ProbeConnection(ctx context.Context) error {
	f.mu.Lock()
	running, hung, fails := f.look.Running, f.hung, f.fails["accept"]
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

func (f *fake) Show(_ context.Context, name string) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if name == pgconfig.SyncStandbyNames && f.stale > 0 {
		f.stale--
		return "", nil
	}
	return f.config.Parameters[name], nil
}

func (f *fake) StandbyMinimums(context.Context) (map[string]int, error) {
	return map[string]int{
		"max_connections": 100, "max_worker_processes": 8, "max_wal_senders": 10,
		"max_prepared_transactions": 0, "max_locks_per_transaction": 64,
	}, nil
}

func (f *fake) Checkpoint(context.Context, bool) error {
	return f.do("checkpoint", func() {
		if f.stale > 0 {
			f.calls = append(f.calls, "before its list was shown")
		}
	})
}

func (f *fake) TerminateStaleWALSenders(context.Context) (bool, error) {
	f.mu.Lock()
	torn := f.torn
	f.mu.Unlock()
	if !torn {
		return false, nil
	}
	err := f.do("end doubtful senders", func() {
		if f.sendersEnd {
			f.sample.Standbys = nil
		}
	})
	return err == nil, err
}

// CancelRecoveryConflicts lets replay go on.
func (f *fake) CancelRecoveryConflicts(context.Context) (int, error) {
	return 1, f.do("end conflicts", func() { f.sample.Replayed = f.sample.Position })
}

// TerminateWALSender ends a connection of a WAL client.
func (f *fake) TerminateWALSender(_ context.Context, pid int) error {
	return f.do("end sender", func() {
		f.sample.Standbys = slices.DeleteFunc(slices.Clone(f.sample.Standbys), func(r postgresql.ReplicationRow) bool { return r.PID == pid })
	})
}

func (f *fake) RequestStandbyFeedback(context.Context) error { return f.do("wake standbys", func() {}) }
func (f *fake) WakeRecovery(context.Context) error {
	return f.do("look for primary", func() {})
}

func (f *fake) SetPassword(now, before string) {}

func (f *fake) SetRoles(context.Context, postgresql.Roles) error {
	return f.do("roles", func() {})
}

func (f *fake) Slots(context.Context) ([]postgresql.Slot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.slots), nil
}

func (f *fake) CreateSlot(ctx context.Context, name string) error {
	if err := f.blocked(ctx); err != nil {
		return err
	}
	return f.do("slot "+name, func() { f.slots = append(f.slots, postgresql.Slot{Name: name, Physical: true}) })
}

func (f *fake) DropSlot(_ context.Context, name string) error {
	return f.do("drop "+name, func() {
		f.slots = slices.DeleteFunc(f.slots, func(s postgresql.Slot) bool { return s.Name == name })
	})
}

// stream makes the standbys with the DB UIDs stream from the instance, having
// flushed up to flush.
func (f *fake) stream(flush wal.LSN, dbs ...string) {
	f.set(func() {
		f.sample.Standbys = nil
		for i, db := range dbs {
			f.sample.Standbys = append(f.sample.Standbys, postgresql.ReplicationRow{
				ApplicationName: conf.ApplicationName(db), State: "streaming", SyncState: "sync", Sent: flush, Flush: flush, PID: 1000 + i, Slot: conf.SlotName(db)})
		}
	})
}

// memFiles are Files in memory.
type memFiles struct {
	mu sync.Mutex
	m  map[string][]byte
	// stalled, unless nil, keeps who notes how far the data has come until it is closed.
	stalled chan struct{}
	// full has each save fail.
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
	if stalled != nil && name == "reachedstate" {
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

func (f *fake) RemoveUserSlots(context.Context) (removed []string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.look.Running {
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

func (f *fake) Inventory(context.Context, int) cluster.Inventory { return cluster.Inventory{} }

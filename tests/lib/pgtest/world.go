// Package pgtest simulates PostgreSQL in memory, for the simulator and for tests. It models what stolon
// depends on: data directories, WAL and timelines, processes, settings that take effect with a delay,
// an archive, and streaming replication over a network that can be partitioned. It reproduces PostgreSQL's
// pitfalls (protocol.md K5 to K10, S2). It uses only package time, so testing/synctest makes it run on
// virtual time, and it derives all delays from a seed.
//
// Start with World, which creates instances. An Instance has the same three parts as a real one:
// Postmaster, Client and DataDir. faults.go injects faults. server.go, replication.go and backend.go
// simulate the server's processes, data.go its WAL, and recovery.go and archive.go what a standby replays.
//
// TestConformance in tests/integration runs the same cases against this package and a real server. A setting
// that settings.go doesn't list is an error.
package pgtest

import (
	"fmt"
	"net"
	"sync"
	"time"

	"stolon/internal/postgresql/wal"
)

// Options configures a World.
type Options struct {
	Seed uint64
	// Reachable reports whether two hosts can currently exchange packets. If nil, they always can.
	Reachable func(a, b string) bool
	// Changed returns a channel that is closed when the results of Reachable may have changed. It is
	// required if Reachable is set.
	Changed func() <-chan struct{}
	// Delay, if not nil, returns what the network adds to the latency of a replication message. seed is a random number.
	Delay   func(from, to string, seed uint64) time.Duration
	Watcher Watcher // optional
	// Host resolves a name to the host that currently has it. If nil, names are hosts.
	Host func(name string) string
	// PartialRecords lets WAL be sent and flushed up to the middle of a record, as PostgreSQL does at a
	// page boundary, so that a crash can leave an incomplete record.
	PartialRecords bool
	// DivergedStandbysConfirm lets a standby that has diverged at a timeline switch confirm the new timeline's WAL, as
	// PostgreSQL does. Keepers of 0.17 don't guard against that.
	DivergedStandbysConfirm bool
}

// A Watcher is notified of events at the instant that they happen. Event must not call the World.
type Watcher interface {
	// Committed is called when a client's row is in the WAL of a primary and not
	// acknowledged yet, and again once it is flushed. In between, the flush of another commit
	// may make it durable.
	Committed(Commit)
	// BecamePrimary is called when an instance begins to run as a primary.
	BecamePrimary(host string, promoted bool)
	// Abandoned is called when a promotion discards WAL that is beyond the target timeline.
	Abandoned(host string, from, to wal.LSN)
	// Dropped is called when a data directory that was set aside is removed by request.
	Dropped(host string, rows []Commit)
	// Mixed is called when two different histories with the same timeline number were combined,
	// which PostgreSQL would not notice.
	Mixed(host, from, how string)
	// Event is called with a line for the trace.
	Event(host, what string)
	// Failed is called when an instance gets a setting that is not modeled.
	Failed(err error)
}

// A Commit is a row and the position of its record in the WAL. A data directory that has the record
// also has all earlier commits.
type Commit struct {
	Host   string
	Row    int64
	Index  int   // of the record
	Serial int64 // of the record
	LSN    wal.LSN
	Time   time.Time
}

// A World is a set of instances on one network.
type World struct {
	opts Options
	mu   sync.Mutex // guards everything below and in the instances; never held across a wait

	instances map[string]*Instance // by host
	addresses map[string]*Instance // by host:port
	archive   []archivedFile
	serial    int64
	closed    chan struct{}
	wg        sync.WaitGroup
}

// NewWorld returns a World without instances.
func NewWorld(o Options) *World {
	if o.Reachable == nil {
		never := make(chan struct{})
		o.Reachable = func(_, _ string) bool { return true }
		o.Changed = func() <-chan struct{} { return never }
	}
	if o.Host == nil {
		o.Host = func(name string) string { return name }
	}
	if o.Watcher == nil {
		o.Watcher = noWatcher{}
	}
	return &World{
		opts: o, instances: map[string]*Instance{}, addresses: map[string]*Instance{}, closed: make(chan struct{}),
	}
}

// Instance creates an instance without data that listens on host:port.
func (w *World) Instance(host, port string) *Instance {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := &Instance{world: w, host: host, port: port, counts: map[string]uint64{}}
	w.instances[host] = i
	w.addresses[net.JoinHostPort(host, port)] = i
	return i
}

// At returns the running instance that listens on address, or nil.
func (w *World) At(address string) *Instance {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := w.addresses[address]
	if i == nil || i.srv == nil {
		return nil
	}
	return i
}

// Close stops all simulated processes and waits for them.
func (w *World) Close() {
	w.mu.Lock()
	close(w.closed)
	for _, i := range w.instances {
		if i.srv != nil {
			i.srv.crash(true)
		}
		i.killOrphans()
		i.frozen = nil
	}
	w.mu.Unlock()
	w.wg.Wait()
}

// nextSerial is called with mu held.
func (w *World) nextSerial() int64 {
	w.serial++
	return w.serial
}

// sleep waits for d. It returns false if the world or one of at most two channels is closed first.
func (w *World) sleep(d time.Duration, until ...<-chan struct{}) bool {
	var a, b <-chan struct{}
	if len(until) > 0 {
		a = until[0]
	}
	if len(until) > 1 {
		b = until[1]
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-a:
	case <-b:
	case <-w.closed:
	}
	return false
}

// hashSeed returns a pseudo-random number that depends only on its arguments, so that the order of
// concurrent calls doesn't affect a run.
func hashSeed(seed uint64, n uint64, parts ...string) uint64 {
	h := seed ^ 0x9e3779b97f4a7c15
	for _, s := range parts {
		for i := range len(s) {
			h = (h ^ uint64(s[i])) * 0x100000001b3
		}
		h = (h ^ 0xff) * 0x100000001b3
	}
	h += n * 0x9e3779b97f4a7c15
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

// durationIn maps x to a duration in [lo, hi).
func durationIn(x uint64, lo, hi time.Duration) time.Duration {
	return lo + time.Duration(x%uint64(hi-lo))
}

type noWatcher struct{}

func (noWatcher) Committed(Commit)                   {}
func (noWatcher) BecamePrimary(string, bool)         {}
func (noWatcher) Abandoned(string, wal.LSN, wal.LSN) {}
func (noWatcher) Dropped(string, []Commit)           {}
func (noWatcher) Mixed(string, string, string)       {}
func (noWatcher) Event(string, string)               {}
func (noWatcher) Failed(error)                       {}

func (i *Instance) logEvent(format string, args ...any) {
	i.world.opts.Watcher.Event(i.host, fmt.Sprintf(format, args...))
}

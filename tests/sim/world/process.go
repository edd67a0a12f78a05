package world

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"stolon/internal/mono"
	"stolon/internal/store/kv/memory"
	"stolon/tests/sim/rng"
)

// errKilled is the result of every call that a killed process makes.
var errKilled = errors.New("process was killed")

// Kind is the program that a process runs.
type Kind string

// The kinds of process.
const (
	Keeper    Kind = "keeper"
	Sentinel  Kind = "sentinel"
	Proxy     Kind = "proxy"
	Stolonctl Kind = "stolonctl"
)

// Name returns the name of the nth process of the kind, counted from 1.
func (k Kind) Name(n int) string { return string(k) + strconv.Itoa(n) }

// A Process is one incarnation of a program.
//
// Its goroutines can't be stopped from outside. Instead, every interface between them and the
// world blocks while the process is paused and fails once it is killed.
type Process struct {
	World  *World
	Kind   Kind
	Name   string // "keeper1", the same for all incarnations; also its network node
	ID     string // "keeper1#2"
	UID    string // under which it appears in the store
	Legacy bool   // it runs stolon 0.17
	Host   *Host  // of a keeper

	number      int
	incarnation int
	rng         rng.Source
	clockEpoch  time.Duration // clocks of different machines are unrelated
	storeClient *memory.Client

	alive     context.Context // ends when the process is killed or exits
	kill      context.CancelFunc
	terminate context.CancelFunc
	exited    chan struct{}

	mu          sync.Mutex
	resumed     chan struct{} // non-nil while paused
	pausedAt    time.Time
	pausedTotal time.Duration
	draws       map[string]uint64
	startDelay  time.Duration
	readSent    time.Time // when the latest read of the cluster data was sent
	lastRead    time.Time // the same for the latest read that the store has answered
}

// newProcess registers the next incarnation of a process.
func (w *World) newProcess(kind Kind, number int) *Process {
	p := &Process{
		World:       w,
		Kind:        kind,
		Name:        kind.Name(number),
		number:      number,
		incarnation: 1,
		exited:      make(chan struct{}),
		draws:       map[string]uint64{},
	}
	if previous := w.Process(p.Name); previous != nil {
		p.incarnation = previous.incarnation + 1
	}
	p.ID = fmt.Sprintf("%s#%d", p.Name, p.incarnation)
	p.rng = w.RNG(p.ID)
	p.UID = p.NewUID()
	if kind == Keeper {
		p.UID = p.Name
		p.Host = w.hosts[number-1]
	}
	clockRNG := w.RNG("clock " + p.Name)
	p.clockEpoch = clockRNG.Duration(time.Hour, 1000*time.Hour)
	p.alive, p.kill = context.WithCancel(context.Background())

	w.mu.Lock()
	defer w.mu.Unlock()
	w.processes[p.Name] = p
	return p
}

// Run runs the main function of the process in the background. Terminate cancels its context.
func (p *Process) Run(main func(context.Context) error) {
	ctx, terminate := context.WithCancel(p.alive)
	p.terminate = terminate
	p.World.Go(func() {
		defer close(p.exited)
		if err := main(ctx); err != nil && !p.Dead() {
			p.World.Trace.Printf("%s exits: %v", p.ID, err)
		}
		_ = p.storeClient.Close()
		p.Kill()
	})
	p.World.Trace.Printf("%s starts", p.ID)
}

// Terminate is SIGTERM.
func (p *Process) Terminate() { p.terminate() }

// Kill is SIGKILL.
func (p *Process) Kill() {
	p.kill()
	p.World.Network.closeSockets(p)
	p.Resume()
}

// Dead reports whether the process was killed or has exited.
func (p *Process) Dead() bool { return p.alive.Err() != nil }

// Wait waits until the main function has returned.
func (p *Process) Wait() { <-p.exited }

// Restart waits for the process to exit and starts its next incarnation, unless one is running.
func (p *Process) Restart() {
	p.Wait()
	select {
	case <-p.World.Process(p.Name).exited:
		p.World.startProcess(p.Kind, p.number)
	default:
	}
}

// Pause is SIGSTOP. It has no effect on a process of 0.17: after a pause, 0.17's proxy forwards
// what it had read without checking the clock, and no other process can prevent that.
func (p *Process) Pause() {
	if p.Legacy || p.Dead() {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.resumed == nil {
		p.resumed = make(chan struct{})
		p.pausedAt = time.Now()
	}
}

// Resume is SIGCONT.
func (p *Process) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.resumed != nil {
		close(p.resumed)
		p.resumed = nil
		p.pausedTotal += time.Since(p.pausedAt)
	}
}

// PausedTotal returns the total length of the pauses that have ended.
func (p *Process) PausedTotal() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pausedTotal
}

// Schedule blocks while the process is paused. It returns an error if the process is dead.
func (p *Process) Schedule() error {
	for !p.Dead() {
		p.mu.Lock()
		resumed := p.resumed
		p.mu.Unlock()
		if resumed == nil {
			return nil
		}
		<-resumed
	}
	return errKilled
}

// Sleep waits for d. It returns an error if the context ends or the process dies first.
func (p *Process) Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-p.alive.Done():
		return errKilled
	}
}

// now is CLOCK_BOOTTIME.
func (p *Process) now() mono.Time {
	_ = p.Schedule() // a dead process may read the clock, which has no effect
	return mono.Time(p.clockEpoch).Add(p.World.Trace.Elapsed())
}

// RNG returns a new source on each call. It depends only on the process, on the purpose and on
// the number of earlier calls with that purpose.
func (p *Process) RNG(purpose string) *rng.Source {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.draws[purpose]++
	return new(p.rng.Derive(purpose).At(p.draws[purpose]))
}

// NewUID returns a new UID.
func (p *Process) NewUID() string { return p.RNG("uid").UID() }

// Listen opens a listening socket that is closed when the process dies.
func (p *Process) Listen(_ context.Context, address string) (net.Listener, error) {
	if err := p.Schedule(); err != nil {
		return nil, err
	}
	return p.World.Network.listen(p, address)
}

// Dial opens a connection that is closed when the process dies.
func (p *Process) Dial(ctx context.Context, address string) (net.Conn, error) {
	network := p.World.Network
	name, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	ip, err := network.Resolve(ctx, name)
	if err != nil {
		return nil, err
	}
	peer := network.nodeAt(ip)

	if err := p.Schedule(); err != nil {
		return nil, err
	}
	c, err := network.dial(ctx, endpoint{node: p.Name, owner: p}, peer, address)
	if killed := p.Schedule(); killed != nil {
		return nil, killed
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// LastRead returns when the process sent the latest read of the cluster data that was answered.
func (p *Process) LastRead() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lastRead
}

// SetStartDelay makes each start of a keeper's instance take d longer, in the profile NearMisses.
func (p *Process) SetStartDelay(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.startDelay = d
}

package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/lifeline"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// errDead is what a door answers to a process that has been killed.
var errDead = errors.New("this process was killed")

// A proc is one life of a process. Everything it does to the world goes
// through doors that block while it is stopped (SIGSTOP) and that fail once it
// is dead: its goroutines then have no more effect, and end.
type proc struct {
	s    *sim
	kind string // keeper, sentinel, proxy
	name string // keeper1; the same in every life
	id   string // keeper1#2
	n    int    // number of the keeper
	dice dice
	old  bool // it is one of 0.17

	client *memory.Client
	life   context.Context // ends with the process
	die    context.CancelFunc
	stop   context.CancelFunc // SIGTERM
	done   chan struct{}      // Run has returned

	mu      sync.Mutex
	stopped chan struct{} // not nil: SIGSTOP
	since   time.Time     // of stopped
	paused  time.Duration // in all, before
	slow    time.Duration // by how much a plant set the clock back
	late    time.Duration // how much longer the instance takes to start
	draws   map[string]uint64
	began   time.Time // of the last read of the cluster data
	read    time.Time // beginning of the last one that was answered

	judge    *judge    // of a sentinel; nil: nobody judges it
	answered time.Time // when a keeper's instance last told its state
}

func (s *sim) newProc(kind string, n int) *proc {
	name := kind + strconv.Itoa(n)
	s.mu.Lock()
	s.lives[name]++
	id := fmt.Sprintf("%s#%d", name, s.lives[name])
	s.mu.Unlock()
	p := &proc{s: s, kind: kind, name: name, id: id, n: n, dice: s.dice.of(id), done: make(chan struct{}), draws: map[string]uint64{}}
	p.old = s.isOld(p)
	p.life, p.die = context.WithCancel(context.Background())
	p.client = s.server.Client(id, p.hook)
	p.client.SetTimeout(storeTimeout)
	return p
}

// run starts the process's Run.
func (p *proc) run(f func(context.Context) error) {
	ctx, stop := context.WithCancel(p.life)
	p.stop = stop
	p.s.wg.Go(func() {
		defer close(p.done)
		err := f(ctx)
		if err != nil && !p.dead() {
			p.s.trace("%s ended: %v", p.id, err)
		}
		_ = p.client.Close()
		p.kill()
	})
	p.s.trace("%s starts", p.id)
}

func (p *proc) dead() bool { return p.life.Err() != nil }

// kill is kill -9.
func (p *proc) kill() {
	p.die()
	p.s.network.closeOf(p)
	p.cont()
}

// pause is SIGSTOP, cont SIGCONT.
func (p *proc) pause() {
	p.mu.Lock()
	defer p.mu.Unlock()
	// 0.17's proxy forwards what it had read before a pause without a look at the
	// clock; no other process can prevent that.
	if p.stopped == nil && !p.dead() && !p.old {
		p.stopped, p.since = make(chan struct{}), time.Now()
	}
}

func (p *proc) cont() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped != nil {
		close(p.stopped)
		p.stopped = nil
		p.paused += time.Since(p.since)
	}
}

func (p *proc) pausedFor() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.paused
}

func (p *proc) slowFor() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.slow
}

func (p *proc) listen(_ context.Context, address string) (net.Listener, error) {
	return p.s.network.listen(p, address)
}

// nets are where processes without an instance have their lifelines.
var nets = map[string]string{"10.1.0.": "proxy", "10.2.0.": "sentinel", "10.3.0.": "container"}

// lifeline serves that of the process.
func (p *proc) lifeline(uid string) *cluster.Lifeline {
	for net, kind := range nets {
		if kind != p.kind {
			continue
		}
		at := fmt.Sprintf("%s%d:7000", net, p.n)
		l, err := p.listen(p.life, at)
		if err != nil {
			p.s.trace("%s has no lifeline: %v", p.id, err)
			break
		}
		p.s.wg.Go(func() { lifeline.Serve(l, uid) })
		return &cluster.Lifeline{Address: at}
	}
	return nil
}

func (p *proc) dial(ctx context.Context, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	ip, err := p.s.network.resolve(ctx, host)
	if err != nil {
		return nil, err
	}
	c, err := p.s.network.dial(ctx, p, p.name, p.s.network.nodeAt(ip), address)
	if err != nil {
		return nil, err // not a nil *conn in an interface
	}
	return c, nil
}

// gate waits while the process is stopped; false when it is dead.
func (p *proc) gate() bool {
	for {
		p.mu.Lock()
		stopped := p.stopped
		p.mu.Unlock()
		if stopped == nil || p.dead() {
			return !p.dead()
		}
		<-stopped
	}
}

// clock is CLOCK_BOOTTIME as the process reads it.
func (p *proc) clock() time.Duration {
	p.gate()
	return time.Since(p.s.start) + p.s.epochOf(p.name)
}

func (p *proc) draw(what string) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.draws[what]++
	return p.dice.of(what).at(p.draws[what])
}

func (p *proc) uid() string { return fmt.Sprintf("%08x", uint32(p.draw("uid"))) }

func (p *proc) store() *store.Client {
	var b store.Backend = p.client
	if p.name == p.s.plan.old {
		b = oldKeeper{b}
	}
	if wrap := p.s.plant.store; wrap != nil {
		b = wrap(p, b)
	}
	return p.s.keys.With(b)
}

// oldKeeper is the store of a keeper that says no more than one of 0.17 does.
type oldKeeper struct{ store.Backend }

func (b oldKeeper) Commit(ctx context.Context, conds []store.Condition, ops []store.Op) (int64, error) {
	ops = slices.Clone(ops)
	for n, op := range ops {
		var info cluster.KeeperInfo
		if !strings.Contains(op.Key, "/keepers/info/") || json.Unmarshal(op.Value, &info) != nil {
			continue
		}
		info.Features, info.Stopping, info.Downtime, info.Refuses = nil, false, "", nil
		info.Foreign, info.Pong, info.Suspect, info.Handover = nil, "", "", nil
		if st := info.PostgresState; st != nil {
			st.SyncGeneration, st.Primary, st.ReceiverUp, st.ReplayPos = 0, false, false, 0
			st.StartFailures, st.Forked, st.WALSegmentSize = 0, false, 0
		}
		ops[n].Value = store.Encode(info)
	}
	return b.Backend.Commit(ctx, conds, ops)
}

// hook is the way to the store and back.
func (p *proc) hook(ctx context.Context, r memory.Request) error {
	s := p.s
	var seen *shown
	if r.Stage == memory.After {
		s.truth.stored(p, r)
		if p.judge != nil && r.Kind == memory.List && r.Key == s.keys.Base() {
			seen = s.truth.read()
		}
	}
	s.detail("%s %s %s %d/%d %v", p.id, r.Kind, r.Key, r.N, r.Stage, r.Err)
	if !p.gate() {
		return errDead
	}
	if r.Stage == memory.Before {
		p.mu.Lock()
		if r.Kind == memory.Get && r.Key == s.keys.ClusterDataKey() {
			p.began = time.Now()
		}
		p.mu.Unlock()
	}
	d := p.dice.of(string(r.Kind)).of(r.Key).of(strconv.Itoa(int(r.Stage)))
	x := d.at(uint64(r.N))
	err := p.travel(ctx, x, r)
	if !p.gate() {
		return errDead
	}
	if seen != nil && err == nil && ctx.Err() == nil {
		p.judge.hasRead(*seen)
	}
	// Where it counts how long a dead leader's session lasts, no renewal is late.
	late := r.Kind != memory.Event && (r.Kind != memory.Renew || s.plan.profile != "doubts")
	if err != nil && !errors.Is(err, errNoSpace) && r.Stage == memory.Before && late && x%3 == 0 {
		return memory.Late{
			After: between(mix(x+7), 10*time.Millisecond, 9*time.Second),
			// A store that takes no writes takes none that was under way either.
			Stuck: func() bool { return s.weather().writes != "" && adds(r) },
		}
	}
	return err
}

// errNoSpace is an answer: what is refused is not done later either.
var errNoSpace = errors.New("no space")

// travel is one way; it fails when the message doesn't get through in time.
func (p *proc) travel(ctx context.Context, x uint64, r memory.Request) error {
	s := p.s
	wait := between(x, 200*time.Microsecond, 2500*time.Microsecond)
	w := s.weather()
	if w.slow > 0 && mix(x+1)%2 == 0 && (p.kind == "proxy" || s.plan.profile != "slow proxies") {
		wait += between(mix(x+2), 0, w.slow)
	}
	if r.Kind == memory.Event && w.lag > 0 {
		wait += between(mix(x+3), 0, w.lag)
	}
	wait += w.steady
	for {
		if err := p.sleep(ctx, wait); err != nil {
			return err
		}
		changed := s.network.change()
		if s.network.reachable(p.name, "store") {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-p.life.Done():
			return errDead
		}
		x = mix(x + 4)
		wait = between(x, 5*time.Millisecond, 300*time.Millisecond)
	}
	w = s.weather()
	if r.Kind == memory.Event {
		if w.breakWatch > 0 && mix(x+5)%100 < w.breakWatch {
			return errors.New("watch broken")
		}
		return nil
	}
	if w.fail > 0 && r.Stage == memory.Before && mix(x+8)%100 < w.fail {
		return errors.New("the store fails")
	}
	if w.writes != "" && r.Stage == memory.Before && adds(r) {
		if w.writes == "refuses" {
			return errNoSpace
		}
		<-ctx.Done()
		return ctx.Err()
	}
	if w.lose > 0 && mix(x+6)%100 < w.lose {
		<-ctx.Done() // neither an answer nor a refusal
		return ctx.Err()
	}
	return nil
}

// adds reports whether a request needs room in the store: a full one still
// deletes, and renews leases.
func adds(r memory.Request) bool {
	return r.Kind == memory.Grant || r.Kind == memory.Commit && slices.ContainsFunc(r.Ops, func(o store.Op) bool { return !o.Delete })
}

func (p *proc) sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-p.life.Done():
		return errDead
	}
}

// door is an instance as one keeper process reaches it.
type door struct {
	p *proc
	Instance
}

func (d door) do(ctx context.Context, f func(context.Context) error) error {
	if !d.p.gate() {
		return errDead
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.p.life, cancel)()
	err := f(ctx)
	d.p.s.detail("%s asked its instance: %v", d.p.id, err)
	if !d.p.gate() {
		return errDead
	}
	return err
}

// act is do for what a keeper has no reason to do while all is well, once it was recorded and
// has seen what its instance is like.
func (d door) act(ctx context.Context, what string, f func(context.Context) error) error {
	if recorded := d.p.s.truth.recordedAt(d.p); !d.p.dead() && !recorded.IsZero() && time.Since(recorded) > 5*time.Second {
		d.p.s.truth.disturbed(time.Now(), "%s was to %s", d.p.id, what)
	}
	return d.do(ctx, f)
}

func (d door) Inspect(ctx context.Context) (l postgresql.DataDirStatus, err error) {
	err = d.do(ctx, func(ctx context.Context) (err error) { l, err = d.Instance.Inspect(ctx); return })
	return l, err
}

func (d door) ProbeConnection(ctx context.Context) error {
	return d.do(ctx, d.Instance.ProbeConnection)
}

func (d door) Sample(ctx context.Context) (x postgresql.Sample, err error) {
	err = d.do(ctx, func(ctx context.Context) (err error) { x, err = d.Instance.Sample(ctx); return })
	if err == nil {
		d.p.mu.Lock()
		d.p.answered = time.Now()
		d.p.mu.Unlock()
	}
	return x, err
}

func (d door) Show(ctx context.Context, name string) (x string, err error) {
	err = d.do(ctx, func(ctx context.Context) (err error) { x, err = d.Instance.Show(ctx, name); return })
	return x, err
}

func (d door) StandbyMinimums(ctx context.Context) (x map[string]int, err error) {
	err = d.do(ctx, func(ctx context.Context) (err error) { x, err = d.Instance.StandbyMinimums(ctx); return })
	return x, err
}

func (d door) Slots(ctx context.Context) (x []postgresql.Slot, err error) {
	err = d.do(ctx, func(ctx context.Context) (err error) { x, err = d.Instance.Slots(ctx); return })
	return x, err
}

func (d door) InitDB(ctx context.Context, o postgresql.InitDBOptions) error {
	return d.act(ctx, "make a database", func(ctx context.Context) error { return d.Instance.InitDB(ctx, o) })
}

func (d door) BaseBackup(ctx context.Context, from postgresql.Source, notes postgresql.BackupMetadata, progress func(string)) error {
	return d.act(ctx, "copy another instance", func(ctx context.Context) error { return d.Instance.BaseBackup(ctx, from, notes, progress) })
}

func (d door) EstimateSpace(ctx context.Context, from postgresql.Source) (x postgresql.Space, err error) {
	err = d.do(ctx, func(ctx context.Context) (err error) { x, err = d.Instance.EstimateSpace(ctx, from); return })
	return x, err
}

func (d door) CheckLogin(ctx context.Context) error { return d.do(ctx, d.Instance.CheckLogin) }

func (d door) CheckReplicationLogin(ctx context.Context, from postgresql.Source) error {
	return d.do(ctx, func(ctx context.Context) error { return d.Instance.CheckReplicationLogin(ctx, from) })
}

func (d door) PrepareRewind(ctx context.Context, from postgresql.Source) error {
	return d.act(ctx, "prepare a rewind", func(ctx context.Context) error { return d.Instance.PrepareRewind(ctx, from) })
}

func (d door) Rewind(ctx context.Context, from postgresql.Source, progress func(string)) error {
	return d.act(ctx, "rewind", func(ctx context.Context) error { return d.Instance.Rewind(ctx, from, progress) })
}

func (d door) SetAside(ctx context.Context, note string) (name string, err error) {
	err = d.act(ctx, "set data aside", func(ctx context.Context) (err error) { name, err = d.Instance.SetAside(ctx, note); return })
	return name, err
}

func (d door) Asides(ctx context.Context) (x []postgresql.Aside, err error) {
	err = d.do(ctx, func(ctx context.Context) (err error) { x, err = d.Instance.Asides(ctx); return })
	return x, err
}

func (d door) DropAside(ctx context.Context, name string) error {
	return d.act(ctx, "drop data", func(ctx context.Context) error { return d.Instance.DropAside(ctx, name) })
}

func (d door) Start(ctx context.Context, c conf.Config, firstStart bool) error {
	return d.act(ctx, "start", func(ctx context.Context) error {
		d.p.s.truth.mayTouch(d.p, "starts")
		if l, err := d.Instance.Inspect(ctx); c.Recovery == nil && !firstStart && err == nil && l.StandbySignal {
			d.p.s.truth.fail("I14: %s starts a standby's data as a primary, which takes a promotion", d.p.id)
		}
		if c.Recovery == nil && !firstStart {
			d.p.s.truth.mayBePrimary(d.p, "starts as a primary")
		}
		// Crash recovery takes its time, in which the port refuses.
		x := d.p.draw("recovery")
		if d.p.s.plan.profile == "doubts" {
			if err := sleep(ctx, d.p.lateness()+between(mix(x), 0, 400*time.Millisecond)); err != nil {
				return err
			}
		} else if x%4 == 0 {
			if err := sleep(ctx, between(mix(x), 300*time.Millisecond, 2*time.Second)); err != nil {
				return err
			}
		}
		return d.Instance.Start(ctx, c, firstStart)
	})
}

func (d door) WaitReady(ctx context.Context) error { return d.do(ctx, d.Instance.WaitReady) }

func (d door) Stop(ctx context.Context, mode postgresql.StopMode) error {
	return d.act(ctx, "stop", func(ctx context.Context) error {
		d.p.s.truth.mayTouch(d.p, "stops")
		return d.Instance.Stop(ctx, mode)
	})
}

func (d door) StopForSwitchover(ctx context.Context, to string) (at wal.LSN, err error) {
	err = d.act(ctx, "hand over", func(ctx context.Context) (err error) {
		d.p.s.truth.mayTouch(d.p, "hands over")
		at, err = d.Instance.StopForSwitchover(ctx, to)
		return err
	})
	return at, err
}

func (d door) Reload(ctx context.Context, c conf.Config) error {
	return d.act(ctx, "reload", func(ctx context.Context) error { return d.Instance.Reload(ctx, c) })
}

func (d door) Promote(ctx context.Context) error {
	return d.act(ctx, "promote", func(ctx context.Context) error {
		d.p.s.truth.mayBePrimary(d.p, "promotes")
		d.p.mu.Lock()
		answered := d.p.answered
		d.p.mu.Unlock()
		if silent := time.Since(answered); silent > 5*time.Second {
			d.p.s.truth.fail("I14: %s promotes its instance, which has not answered for %s (doc/protocol.md K7)", d.p.id, silent)
		}
		return d.Instance.Promote(ctx)
	})
}

func (d door) Checkpoint(ctx context.Context, unlogged bool) error {
	return d.act(ctx, "make a checkpoint", func(ctx context.Context) error { return d.Instance.Checkpoint(ctx, unlogged) })
}

func (d door) SetRoles(ctx context.Context, r postgresql.Roles) error {
	return d.do(ctx, func(ctx context.Context) error { return d.Instance.SetRoles(ctx, r) })
}

func (d door) CreateSlot(ctx context.Context, name string) error {
	return d.act(ctx, "make a slot", func(ctx context.Context) error { return d.Instance.CreateSlot(ctx, name) })
}

func (d door) DropSlot(ctx context.Context, name string) error {
	return d.act(ctx, "drop a slot", func(ctx context.Context) error { return d.Instance.DropSlot(ctx, name) })
}

// files are a keeper's disk.
type files struct {
	p    *proc
	disk map[string][]byte // outlives the process
}

func (f files) Load(name string) ([]byte, error) { return f.disk[name], nil }

func (f files) Save(name string, b []byte) error {
	if f.p.dead() {
		return errDead
	}
	f.p.s.truth.saved(f.p, name, f.disk[name], b)
	f.disk[name] = b
	return nil
}

// dice is a number that depends on the seed and on names only, so that it
// doesn't matter in which order the draws of one instant are made.
type dice uint64

func (d dice) of(name string) dice {
	h := uint64(d) ^ 0x9e3779b97f4a7c15
	for i := range len(name) {
		h = (h ^ uint64(name[i])) * 0x100000001b3
	}
	return dice(mix(h))
}

// span is one duration that belongs to the name.
func (d dice) span(lo, hi time.Duration) time.Duration { return between(d.at(1), lo, hi) }

func (d dice) at(n uint64) uint64 { return mix(uint64(d) + n*0x9e3779b97f4a7c15) }

// next is the following draw of a stream.
func (d *dice) next() uint64 {
	*d = dice(uint64(*d) + 0x9e3779b97f4a7c15)
	return mix(uint64(*d))
}

func (d *dice) between(lo, hi time.Duration) time.Duration { return between(d.next(), lo, hi) }

func (d *dice) intN(n int) int { return int(d.next() % uint64(n)) }

// chance is true in that many cases of a hundred.
func (d *dice) chance(percent int) bool { return d.intN(100) < percent }

func mix(h uint64) uint64 {
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

func between(x uint64, lo, hi time.Duration) time.Duration {
	return lo + time.Duration(x%uint64(hi-lo))
}

package world

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
	"stolon/tests/sim/rng"
)

// StoreNode is the network node of the store.
const StoreNode = "store"

var (
	errNoSpace     = errors.New("no space left in the store")
	errUnavailable = errors.New("store unavailable")
	errWatchBroken = errors.New("watch broken")
)

// WriteMode is how the store handles requests that need space.
type WriteMode int

// The write modes. Reads, deletions and lease renewals work in all of them.
const (
	WritesSucceed WriteMode = iota
	WritesFail              // the disk is full
	WritesHang              // the disk has stalled
)

// StoreFaults describes how the store misbehaves. The zero value is a healthy store.
type StoreFaults struct {
	Latency           time.Duration // is added to every message
	Jitter            time.Duration // at most this is added to half of the messages
	WriteLatency      time.Duration // is added to each request that needs space
	WatchLag          time.Duration // at most this is added to each watch event
	WatchBreakPercent int           // of watch events that break the watch
	LossPercent       int           // of messages that are lost
	ErrorPercent      int           // of requests that fail at once
	Writes            WriteMode

	ProxyCommitLatency time.Duration // is added to the response to each write of a proxy
	ProxyWatchesStall  bool          // proxies get no watch events
}

// Store is the store of the cluster, and the path between it and each process.
type Store struct {
	Server *memory.Server
	Client *store.Client // has no backend; the clients derived from it share their decoded values
	Keys   store.Raw     // has no backend either

	w           *World
	data        atomic.Pointer[cluster.ClusterData]
	term        atomic.Int64 // of the leading member
	depositions atomic.Int64

	mu     sync.Mutex
	faults StoreFaults
}

func newStore(w *World) *Store {
	client := store.NewClient(nil, "sim", "c")
	return &Store{Server: memory.New(), Client: client, Keys: client.Raw(), w: w}
}

// Faults returns the current faults.
func (s *Store) Faults() StoreFaults {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.faults
}

// SetFaults changes the faults.
func (s *Store) SetFaults(edit func(*StoreFaults)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	edit(&s.faults)
}

// State returns what the store holds now.
func (s *Store) State() *store.State { return s.Client.Raw().Decode(s.Server.Dump()) }

// Leader returns the UID of the leading sentinel, or "" if there is none.
func (s *Store) Leader() string {
	var oldest kv.Pair
	for _, pair := range s.Server.Dump().Pairs {
		isCandidate := strings.HasPrefix(pair.Key, s.Keys.ElectionKey()+"/")
		if isCandidate && (oldest.Key == "" || pair.Revision < oldest.Revision) {
			oldest = pair
		}
	}
	return string(oldest.Value)
}

// Depositions returns how often a sentinel has tried to end the session of the leading one.
func (s *Store) Depositions() int { return int(s.depositions.Load()) }

// countingDepositions is a backend that counts for Depositions.
type countingDepositions struct {
	kv.Backend
	store *Store
}

func (c countingDepositions) Depose(ctx context.Context, prefix, uid string) error {
	if c.store.Leader() == uid {
		c.store.depositions.Add(1)
	}
	return c.Backend.Depose(ctx, prefix, uid)
}

// StoreBackend returns the connection of a process to the store.
func (p *Process) StoreBackend() kv.Backend { return p.storeClient }

func (s *Store) connect(p *Process) *memory.Client {
	client := s.Server.Client(p.ID, func(ctx context.Context, r memory.Request) error { return s.deliver(ctx, p, r) })
	client.SetTimeout(StoreTimeout)
	client.SetEndpoints(max(1, s.w.Config.StoreEndpoints))
	return client
}

// deliver carries one message between a process and the store: a request, a response or a watch event.
func (s *Store) deliver(ctx context.Context, p *Process, r memory.Request) error {
	if r.Stage == memory.After && r.Err == nil {
		s.observe(p, r)
	}
	s.w.Trace.Debugf("%s %s %s %d/%d %v", p.ID, r.Kind, r.Key, r.N, r.Stage, r.Err)
	// The store sends events to a paused process too, so TCP backs off if they are lost (see retransmissionDelay).
	if r.Kind != memory.Event || s.w.Config.Profile != Disturbances {
		if err := p.Schedule(); err != nil {
			return err
		}
	}
	if r.Stage == memory.Before && s.readsClusterData(r) {
		p.mu.Lock()
		p.readSent = time.Now()
		p.mu.Unlock()
	}

	random := p.rng.Derive(string(r.Kind)).Derive(r.Key).Derive(strconv.Itoa(int(r.Stage))).At(uint64(r.N))
	err := s.transmit(ctx, p, r, &random)
	if err == nil && s.w.Config.StoreEndpoints > 0 {
		err = s.route(ctx, p, r, &random)
	}
	if err == nil {
		err = s.applyFaults(ctx, r, &random)
	}
	if killed := p.Schedule(); killed != nil {
		return killed
	}

	if err != nil && s.mayArriveLate(r, err) && random.Chance(33) {
		return memory.Late{
			After: random.Duration(10*time.Millisecond, 9*time.Second),
			Stuck: func() bool { return s.Faults().Writes != WritesSucceed && needsSpace(r) },
		}
	}
	return err
}

// mayArriveLate reports whether a request that has failed for its sender may still reach the store.
func (s *Store) mayArriveLate(r memory.Request, err error) bool {
	switch {
	case r.Stage != memory.Before, r.Kind == memory.Event:
		return false
	case errors.Is(err, errNoSpace): // a definite answer
		return false
	case r.Kind == memory.Renew: // near misses rely on when the session of a dead leader ends
		return s.w.Config.Profile != NearMisses
	}
	return true
}

// transmit waits for the latency of a message, and for the end of a partition.
func (s *Store) transmit(ctx context.Context, p *Process, r memory.Request, random *rng.Source) error {
	faults := s.Faults()
	latency := faults.Latency + random.Duration(200*time.Microsecond, 2500*time.Microsecond)
	if p.Kind == Proxy && r.Kind == memory.Commit && r.Stage == memory.After {
		latency += faults.ProxyCommitLatency
	}
	if r.Stage == memory.Before && needsSpace(r) {
		latency += faults.WriteLatency
	}
	if faults.Jitter > 0 && random.Chance(50) {
		latency += random.Duration(0, faults.Jitter)
	}
	if r.Kind == memory.Event && faults.WatchLag > 0 {
		latency += random.Duration(0, faults.WatchLag)
	}

	for {
		if err := p.Sleep(ctx, latency); err != nil {
			return err
		}
		if p.Kind == Proxy && r.Kind == memory.Event && s.Faults().ProxyWatchesStall {
			latency = 100 * time.Millisecond
			continue
		}
		changed := s.w.Network.changes()
		if s.w.Network.reachable(p.Name, StoreNode) {
			return nil
		}

		if err := awaitChange(ctx, p, changed); err != nil {
			return err
		}
		latency = random.Duration(5*time.Millisecond, 300*time.Millisecond) // until the retransmission
	}
}

// applyFaults returns the error with which a transmitted message fails, if any.
func (s *Store) applyFaults(ctx context.Context, r memory.Request, random *rng.Source) error {
	faults := s.Faults()
	if r.Kind == memory.Event {
		if random.Chance(faults.WatchBreakPercent) {
			return errWatchBroken
		}
		return nil
	}

	isRequest := r.Stage == memory.Before
	isWrite := isRequest && needsSpace(r)
	switch {
	case isRequest && random.Chance(faults.ErrorPercent):
		return errUnavailable
	case isWrite && faults.Writes == WritesFail:
		return errNoSpace
	case isWrite && faults.Writes == WritesHang, random.Chance(faults.LossPercent):
		<-ctx.Done()
		return ctx.Err()
	}
	return nil
}

func needsSpace(r memory.Request) bool {
	puts := slices.ContainsFunc(r.Ops, func(op kv.Op) bool { return !op.Delete })
	return r.Kind == memory.Grant || (r.Kind == memory.Commit && puts)
}

func (s *Store) readsClusterData(r memory.Request) bool {
	return r.Kind == memory.Get && r.Key == s.Keys.ClusterDataKey()
}

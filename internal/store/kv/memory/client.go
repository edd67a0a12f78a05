package memory

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/store/kv"
)

// DefaultTimeout is the default request timeout.
const DefaultTimeout = 5 * time.Second

// watchRetryInterval is the delay after a watch has failed.
const watchRetryInterval = 500 * time.Millisecond

// A Kind is the operation of a request.
type Kind string

// The kinds of requests.
const (
	Get    Kind = "get"
	List   Kind = "list" // Leader too
	Commit Kind = "commit"
	Grant  Kind = "grant"
	Renew  Kind = "renew"
	Revoke Kind = "revoke"
	// Watch starts a watch, or restarts it after a failure. It returns a snapshot.
	Watch Kind = "watch"
	// Event is one delivery of a watch. It has only the stage Before. An error interrupts the watch, and a Watch follows.
	Event Kind = "event"
)

// A Stage is when a hook is called.
type Stage int

// The stages of a request.
const (
	Before Stage = iota // the server has not seen the request
	After               // the server has applied it; the client has no response yet
)

// A Request is one message from a client to the server. A Campaign is a Grant,
// a Commit and a Watch.
type Request struct {
	Client string
	Kind   Kind
	Key    string // or prefix; of the first op of a commit; "" for leases
	// N numbers the client's requests of this kind and key from 1. Hooks at the same instant run in any order, so a
	// deterministic test must derive each delay from (seed, Client, Kind, Key, N, Stage), and not from a shared sequence.
	N     int
	Stage Stage
	Conds []kv.Condition // of a commit
	Ops   []kv.Op        // of a commit
	Err   error          // at stage After, the server's error
}

// A Hook is called before and after every request of a client. It may block until ctx ends. An error at stage Before
// means that the request never reached the server, unless it is a Late. An error at stage After means that the response
// was lost. The caller gets these errors. ctx has the request's timeout, except for an Event.
type Hook func(ctx context.Context, r Request) error

// writes reports whether the request changes the server.
func (r Request) writes() bool {
	return slices.Contains([]Kind{Commit, Grant, Renew, Revoke}, r.Kind)
}

// Late is an error for stage Before. The call fails at once, but a write is still applied After that delay, like a
// message that was in flight. It is delayed further while Stuck, which may be nil, returns true.
type Late struct {
	After time.Duration
	Stuck func() bool
}

func (l Late) Error() string { return fmt.Sprintf("no answer yet, arrives in %s", l.After) }

func (l Late) arrive(do func() error) {
	time.AfterFunc(l.After, func() {
		if l.Stuck != nil && l.Stuck() {
			l.arrive(do)
			return
		}
		_ = do()
	})
}

// A Client is one process's access to a Server.
type Client struct {
	server  *Server
	name    string
	hook    Hook
	timeout time.Duration

	mu     sync.Mutex
	counts map[string]int

	background kv.Background
}

var _ kv.Backend = (*Client)(nil)

// Client returns a client with the given name that passes every request through hook, which may be nil.
func (s *Server) Client(name string, hook Hook) *Client {
	return &Client{
		server: s, name: name, hook: hook, timeout: DefaultTimeout,
		counts: map[string]int{},
	}
}

// SetTimeout changes the request timeout. Call it before the first request.
func (c *Client) SetTimeout(d time.Duration) { c.timeout = d }

// request calls the hook, applies r with do, and calls the hook again.
func (c *Client) request(ctx context.Context, r Request, do func() error) error {
	if err := ctx.Err(); err != nil {
		return c.failed(r, err) // not numbered, because it may depend on scheduling whether the call is made
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	c.number(&r)
	if err := c.call(ctx, r); err != nil {
		var late Late
		if errors.As(err, &late) && r.writes() {
			late.arrive(do)
		}
		return c.failed(r, err)
	}

	r.Err = do()
	r.Stage = After
	if err := c.call(ctx, r); err != nil {
		return c.failed(r, err)
	}
	if r.Err != nil {
		return c.failed(r, r.Err)
	}
	return nil
}

func (c *Client) call(ctx context.Context, r Request) error {
	if c.hook != nil {
		if err := c.hook(ctx, r); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (c *Client) number(r *Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r.Client = c.name
	id := string(r.Kind) + " " + r.Key
	c.counts[id]++
	r.N = c.counts[id]
}

func (c *Client) failed(r Request, err error) error {
	return fmt.Errorf("memory store: %s %s: %w", r.Kind, r.Key, err)
}

// Get implements kv.Backend.
func (c *Client) Get(ctx context.Context, key string) (*kv.Pair, error) {
	var pair *kv.Pair
	err := c.request(ctx, Request{Kind: Get, Key: key}, func() error {
		pair = c.server.get(key)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return pair, nil
}

// List implements kv.Backend.
func (c *Client) List(ctx context.Context, prefix string) (kv.Snapshot, error) {
	var snap kv.Snapshot
	err := c.request(ctx, Request{Kind: List, Key: prefix}, func() error {
		snap = c.server.keysBelow(prefix)
		return nil
	})
	if err != nil {
		return kv.Snapshot{}, err
	}
	return snap, nil
}

// Commit implements kv.Backend.
func (c *Client) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	r := Request{Kind: Commit, Conds: conds, Ops: ops}
	if len(ops) > 0 {
		r.Key = ops[0].Key
	}
	var rev atomic.Int64 // a Late commit may still write it after the return
	err := c.request(ctx, r, func() error {
		n, err := c.server.apply(conds, ops)
		rev.Store(n)
		return err
	})
	if err != nil {
		return 0, err
	}
	return rev.Load(), nil
}

// Grant implements kv.Backend.
func (c *Client) Grant(ctx context.Context, ttl time.Duration) (kv.Lease, error) {
	l, err := c.newLease(ctx, ttl)
	if err != nil {
		return nil, err
	}
	return l, nil
}

func (c *Client) newLease(ctx context.Context, ttl time.Duration) (*clientLease, error) {
	if ttl <= 0 {
		return nil, fmt.Errorf("memory store: grant: ttl %s is not positive", ttl)
	}
	var id atomic.Int64
	err := c.request(ctx, Request{Kind: Grant}, func() error {
		id.Store(c.server.addLease(ttl))
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &clientLease{c: c, id: id.Load()}, nil
}

type clientLease struct {
	c  *Client
	id int64
}

func (l *clientLease) Renew(ctx context.Context) error {
	return l.c.request(ctx, Request{Kind: Renew}, func() error { return l.c.server.extendLease(l.id) })
}

func (l *clientLease) Revoke(ctx context.Context) error {
	return l.c.request(ctx, Request{Kind: Revoke}, func() error {
		l.c.server.revokeLease(l.id)
		return nil
	})
}

// Watch implements kv.Backend.
func (c *Client) Watch(ctx context.Context, prefix string) <-chan kv.Change {
	watch := func(ctx context.Context, out chan kv.Change) { c.watchOnce(ctx, prefix, out) }
	return c.background.Watch(ctx, watchRetryInterval, watch)
}

// watchOnce watches until ctx ends or the watch fails.
func (c *Client) watchOnce(ctx context.Context, prefix string, out chan kv.Change) {
	var w *watcher
	err := c.request(ctx, Request{Kind: Watch, Key: prefix}, func() error {
		w = c.server.addWatcher(prefix)
		return nil
	})
	if w != nil {
		defer c.server.unwatch(w)
	}
	if err != nil {
		return
	}

	first := true // the response to the Watch itself is not an Event
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.hasPending:
		}
		if !first {
			r := Request{Kind: Event, Key: prefix}
			c.number(&r)
			if c.call(ctx, r) != nil {
				return
			}
		}
		first = false
		if ch, some := c.server.takePending(w); some {
			kv.SendMerged(out, ch)
		}
	}
}

// Close implements kv.Backend.
func (c *Client) Close() error {
	c.background.Close()
	return nil
}

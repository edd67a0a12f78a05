package memory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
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

// A Request is one message from a client to the server. One that is unanswered is repeated, as with the other backends
// (kv.Hedge). A Campaign is a Grant, a Commit and a Watch.
type Request struct {
	Client string
	Kind   Kind
	Key    string // or prefix; of the first op of a commit; "" for leases
	// N numbers the client's requests of this kind and key from 1. Hooks at the same instant run in any order, so a
	// deterministic test must derive each delay from (seed, Client, Kind, Key, N, Stage), and not from a shared sequence.
	N     int
	Stage Stage
	// Endpoint is the member to which the attempt is sent, from 0. Events arrive through all of them.
	Endpoint int
	Conds    []kv.Condition // of a commit
	Ops      []kv.Op        // of a commit
	Err      error          // at stage After, the server's error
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

func (l Late) arrive(do func()) {
	time.AfterFunc(l.After, func() {
		if l.Stuck != nil && l.Stuck() {
			l.arrive(do)
			return
		}
		do()
	})
}

// A Client is one process's access to a Server.
type Client struct {
	server *Server
	name   string
	hook   Hook
	hedger kv.Hedger

	mu     sync.Mutex
	counts map[string]int

	background kv.Background
}

var _ kv.Backend = (*Client)(nil)

// Client returns a client with the given name that passes every request through hook, which may be nil.
func (s *Server) Client(name string, hook Hook) *Client {
	return &Client{
		server: s, name: name, hook: hook, counts: map[string]int{},
		hedger: kv.Hedger{Endpoints: 1, Timeout: DefaultTimeout, Classify: classify},
	}
}

// SetTimeout changes the request timeout. Call it before the first request.
func (c *Client) SetTimeout(d time.Duration) { c.hedger.Timeout = d }

// SetEndpoints changes the number of endpoints, which is 1 by default. Call it before the first request.
func (c *Client) SetEndpoints(n int) { c.hedger.Endpoints = n }

// classify lets the errors of a hook reach the caller.
func classify(err error) kv.Failure {
	if errors.Is(err, kv.ErrConflict) || errors.Is(err, kv.ErrLeaseLost) {
		return kv.Refused
	}
	return kv.Permanent
}

// request sends r until it is answered. Each attempt that reaches the server is applied with do.
func request[T any](ctx context.Context, c *Client, r Request, do func() (T, error)) (T, error) {
	access := kv.Read
	if r.writes() && r.Kind != Renew {
		access = kv.Write
	}
	value, lost, err := kv.Hedge(ctx, &c.hedger, access, func(ctx context.Context, a kv.Attempt) (value T, _ error) {
		attempt := r
		attempt.Endpoint = a.Endpoint
		c.number(&attempt)
		if err := c.call(ctx, attempt); err != nil {
			if late, ok := errors.AsType[Late](err); ok && r.writes() {
				late.arrive(func() { _, _ = do() })
			}
			return value, err
		}

		value, attempt.Err = do()
		attempt.Stage = After
		return value, cmp.Or(c.call(ctx, attempt), attempt.Err)
	})
	if err == nil {
		return value, nil
	}

	if r.Kind == Commit && lost && classify(err) == kv.Refused {
		err = kv.ErrOutcomeUnknown
	}
	var zero T
	return zero, c.failed(r, err)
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
	return request(ctx, c, Request{Kind: Get, Key: key}, func() (*kv.Pair, error) { return c.server.get(key), nil })
}

// List implements kv.Backend.
func (c *Client) List(ctx context.Context, prefix string) (kv.Snapshot, error) {
	list := func() (kv.Snapshot, error) { return c.server.keysBelow(prefix), nil }
	return request(ctx, c, Request{Kind: List, Key: prefix}, list)
}

// Commit implements kv.Backend.
func (c *Client) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	r := Request{Kind: Commit, Conds: conds, Ops: ops}
	if len(ops) > 0 {
		r.Key = ops[0].Key
	}
	return request(ctx, c, r, func() (int64, error) { return c.server.apply(conds, ops) })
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
	id, err := request(ctx, c, Request{Kind: Grant}, func() (int64, error) { return c.server.addLease(ttl), nil })
	if err != nil {
		return nil, err
	}
	return &clientLease{c: c, id: id}, nil
}

type clientLease struct {
	c  *Client
	id int64
}

func (l *clientLease) Renew(ctx context.Context) error {
	_, err := request(ctx, l.c, Request{Kind: Renew}, func() (any, error) { return nil, l.c.server.extendLease(l.id) })
	return err
}

func (l *clientLease) Revoke(ctx context.Context) error {
	_, err := request(ctx, l.c, Request{Kind: Revoke}, func() (any, error) {
		l.c.server.revokeLease(l.id)
		return nil, nil
	})
	return err
}

// Watch implements kv.Backend.
func (c *Client) Watch(ctx context.Context, prefix string) <-chan kv.Change {
	watch := func(ctx context.Context, out chan kv.Change) { c.watchOnce(ctx, prefix, out) }
	return c.background.Watch(ctx, watchRetryInterval, watch)
}

// watchOnce watches until ctx ends or the watch fails.
func (c *Client) watchOnce(ctx context.Context, prefix string, out chan kv.Change) {
	var once sync.Once // the attempts share a watcher
	var w *watcher
	_, err := request(ctx, c, Request{Kind: Watch, Key: prefix}, func() (any, error) {
		once.Do(func() { w = c.server.addWatcher(prefix) })
		return nil, nil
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

package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"stolon/internal/cluster"
)

// requestTTL is how long a request outlives a process that asked for it and was
// killed; with Consul it may be 20 s.
const requestTTL = 5 * time.Second

var (
	// ErrSwitchover reports that another switchover is asked for.
	ErrSwitchover = errors.New("another switchover is under way; wait for its end")
	// ErrRestart reports that another restart is asked for.
	ErrRestart = errors.New("another restart is under way; wait for its end")
	// ErrReload reports that another reload is asked for.
	ErrReload = errors.New("another reload is under way; try again in a moment")
	// ErrCrash reports that another drill asks for a crash.
	ErrCrash = errors.New("another drill is under way; wait for its end")
	// ErrQuit reports that another keeper is asked to stop.
	ErrQuit = errors.New("another keeper is being stopped; try again in a moment")
	// ErrParameters reports that another command asks about parameters.
	ErrParameters = errors.New("another command is asking about parameters; try again in a moment")
	// ErrInventory reports that another command asks for an inventory.
	ErrInventory = errors.New("another command is listing them; try again in a moment")
	// ErrReinit reports that another copy is asked for.
	ErrReinit = errors.New("another reinit is asked for; try again in a moment")
	// ErrOldLeader reports that the leading sentinel is of 0.17, which ignores all requests.
	ErrOldLeader = errors.New("it is of stolon 0.17, which doesn't support this; " +
		"stop it, so that a sentinel of this version leads (within 20 s)")
	// ErrNoSentinel reports that no sentinel runs, which alone could change the master.
	ErrNoSentinel = errors.New("no sentinel runs; start one")
)

// RequestSwitchover asks the leading sentinel for a switchover. It reports
// ErrOldLeader when that is one of 0.17, ErrNoSentinel when there is none, and
// ErrSwitchover when another is asked for.
//
// The request lies in the store until withdraw is called, which the caller does
// at the end in any case, or until this process dies. kept ends with ctx, and
// earlier, with the cause, when nothing will come of the request any more.
func (c *Client) RequestSwitchover(ctx context.Context, req cluster.SwitchoverRequest) (kept context.Context, withdraw func() error, err error) {
	return c.ask(ctx, cluster.ExtSwitchoverRequest, req, ErrSwitchover, c.CanSwitchOver)
}

// RequestRestart asks a keeper to restart its PostgreSQL. It reports ErrRestart when
// another restart is asked for. It needs no sentinel. Otherwise it is like RequestSwitchover.
func (c *Client) RequestRestart(ctx context.Context, req cluster.InstanceRequest) (kept context.Context, withdraw func() error, err error) {
	return c.ask(ctx, cluster.ExtRestart, req, ErrRestart, anyLeader)
}

// RequestReload asks a keeper to have its PostgreSQL read its configuration again. It reports
// ErrReload when another reload is asked for. Otherwise it is like RequestRestart.
func (c *Client) RequestReload(ctx context.Context, req cluster.InstanceRequest) (kept context.Context, withdraw func() error, err error) {
	return c.ask(ctx, cluster.ExtReload, req, ErrReload, anyLeader)
}

// RequestCrash asks a keeper to end its PostgreSQL as a crash would, and not to start it again
// before another DB is the master, for as long as the request is there. It reports ErrCrash when
// another crash is asked for. Otherwise it is like RequestSwitchover.
func (c *Client) RequestCrash(ctx context.Context, req cluster.InstanceRequest) (kept context.Context, withdraw func() error, err error) {
	return c.ask(ctx, cluster.ExtCrash, req, ErrCrash, c.LeaderHandsOver)
}

// RequestQuit asks a keeper to stop. It reports ErrQuit when another one is asked to. Otherwise
// it is like RequestRestart.
func (c *Client) RequestQuit(ctx context.Context, req cluster.QuitRequest) (kept context.Context, withdraw func() error, err error) {
	return c.ask(ctx, cluster.ExtQuit, req, ErrQuit, anyLeader)
}

// RequestParameters asks all keepers about parameters. It reports ErrParameters when another command
// does. Otherwise it is like RequestRestart.
func (c *Client) RequestParameters(ctx context.Context, req cluster.ParametersRequest) (kept context.Context, withdraw func() error, err error) {
	return c.ask(ctx, cluster.ExtParameters, req, ErrParameters, anyLeader)
}

// RequestInventory asks all keepers for an inventory. It reports ErrInventory when another command
// does. Otherwise it is like RequestRestart.
func (c *Client) RequestInventory(ctx context.Context, req cluster.InventoryRequest) (
	kept context.Context, withdraw func() error, err error,
) {
	return c.ask(ctx, cluster.ExtInventory, req, ErrInventory, anyLeader)
}

// RequestReinit asks the leading sentinel to have a standby's data copied again. It reports
// ErrReinit when another one is asked for. Otherwise it is like RequestSwitchover.
func (c *Client) RequestReinit(ctx context.Context, req cluster.ReinitRequest) (kept context.Context, withdraw func() error, err error) {
	return c.ask(ctx, cluster.ExtReinitRequest, req, ErrReinit, c.LeaderHandsOver)
}

// A leaderCheck returns ErrOldLeader or ErrNoSentinel if a request needs a leading sentinel of this
// version and there is none.
type leaderCheck func(context.Context) error

// anyLeader is the leaderCheck of the requests that keepers serve without a sentinel.
func anyLeader(context.Context) error { return nil }

// ask writes a request below ext/ that lasts until withdraw is called; taken is the error
// when there is one already.
func (c *Client) ask(ctx context.Context, name string, req any, taken error, check leaderCheck) (
	kept context.Context, withdraw func() error, err error,
) {
	if err := check(ctx); err != nil {
		return nil, nil, err
	}
	lease, err := c.Grant(ctx, requestTTL)
	if err != nil {
		return nil, nil, err
	}
	revoke := func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTTL)
		defer cancel()
		return lease.Revoke(ctx)
	}
	key := c.ExtKey(name)
	if _, err = c.Commit(ctx, []Condition{{Key: key}}, []Op{{Key: key, Value: Encode(req), Lease: lease}}); err != nil {
		_ = revoke() // the request may be there all the same
		if errors.Is(err, ErrConflict) {
			err = taken
		}
		return nil, nil, err
	}
	kept, end := context.WithCancelCause(ctx)
	var keeping sync.WaitGroup
	keeping.Go(func() { end(c.keepRequest(kept, lease, check)) })
	return kept, func() error {
		end(nil)
		keeping.Wait()
		return revoke()
	}, nil
}

// keepRequest renews the lease until ctx ends or nothing will come of the request.
func (c *Client) keepRequest(ctx context.Context, lease Lease, check leaderCheck) error {
	t := time.NewTicker(requestTTL / 5)
	defer t.Stop()
	renewed := time.Now()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		switch err := lease.Renew(ctx); {
		case err == nil:
			renewed = time.Now()
		case errors.Is(err, ErrLeaseLost), time.Since(renewed) > requestTTL:
			return fmt.Errorf("the store was out of reach: %w", err)
		}
		if err := check(ctx); errors.Is(err, ErrOldLeader) || errors.Is(err, ErrNoSentinel) {
			return err
		}
	}
}

// CanSwitchOver is LeaderHandsOver, with advice on how to change the master under a leader of 0.17.
func (c *Client) CanSwitchOver(ctx context.Context) error {
	err := c.LeaderHandsOver(ctx)
	if errors.Is(err, ErrOldLeader) {
		return fmt.Errorf(`%w, or use "stolonctl failkeeper"`, err)
	}
	return err
}

// LeaderHandsOver reports ErrOldLeader, with the sentinel's uid, when a sentinel of 0.17
// leads, and ErrNoSentinel when none leads and no sentinel runs that could. Only sentinels
// of this version publish an infoUID.
func (c *Client) LeaderHandsOver(ctx context.Context) error {
	uid, err := c.Leader(ctx, c.ElectionKey())
	if err != nil {
		return err
	}
	if uid == "" {
		// A sentinel that stops in order withdraws its info.
		infos, err := c.List(ctx, c.SentinelKey(""))
		if err == nil && len(infos.KVs) == 0 {
			err = ErrNoSentinel
		}
		return err
	}
	kv, err := c.Get(ctx, c.SentinelKey(uid))
	if err != nil || kv == nil {
		return err
	}
	var info cluster.SentinelInfo
	if json.Unmarshal(kv.Value, &info) == nil && info.InfoUID == "" {
		return fmt.Errorf("sentinel %s leads: %w", cluster.Printable(uid), ErrOldLeader)
	}
	return nil
}

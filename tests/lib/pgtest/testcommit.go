package pgtest

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// PrepareTestCommit always succeeds: the simulated server has no limit of connections.
func (c Client) PrepareTestCommit(ctx context.Context, _ bool) error { return ctx.Err() }

// Activity shows nothing, because a simulated disk is never saturated.
func (c Client) Activity() postgresql.Activity { return postgresql.Activity{} }

// TestCommit writes a record, and waits for the disk and the synchronous standbys. It never reports the commits of
// clients, because the simulated samples don't time out while those complete.
func (c Client) TestCommit(ctx context.Context) (clientsCommitted bool, err error) {
	i := c.instance
	errEnded := errors.New("test commit: the session has ended")
	if !i.waitUnfrozen(ctx.Done()) || !i.waitDiskWritable(ctx.Done()) {
		return false, cmp.Or(ctx.Err(), errEnded)
	}

	var (
		primary   *server
		end       wal.LSN
		confirmed bool
	)
	advance := func(srv *server) error {
		if primary == nil && srv.primary {
			srv.data.appendInternal(i.world.nextSerial())
			srv.broadcast()
			primary, end = srv, srv.data.end()
		}
		if srv != primary {
			return errEnded
		}
		confirmed = !srv.syncRepDefined || end <= srv.released
		srv.testWait = postgresql.TestAwaitsStandby
		return nil
	}
	defer func() {
		i.world.mu.Lock()
		defer i.world.mu.Unlock()
		if primary != nil {
			primary.testWait = postgresql.TestAwaitsOther
		}
	}()
	for {
		if err := c.query(ctx, "test commit", advance); err != nil || confirmed {
			return false, err
		}
		if err := i.elapse(ctx, "await the standbys", 100*time.Millisecond, 200*time.Millisecond); err != nil {
			return false, err
		}
	}
}

// CommitAwaitsStandby writes a record, and reports whether commits wait at all. It sees every wait.
func (c Client) CommitAwaitsStandby(ctx context.Context) (waits bool, err error) {
	i := c.instance
	if !i.waitUnfrozen(ctx.Done()) || !i.waitDiskWritable(ctx.Done()) {
		return false, cmp.Or(ctx.Err(), errors.New("test commit: the session has ended"))
	}
	err = c.query(ctx, "watched commit", func(srv *server) error {
		if !srv.primary {
			return errors.New("test commit: recovery is in progress")
		}
		srv.data.appendInternal(i.world.nextSerial())
		srv.broadcast()
		waits = srv.syncRepDefined
		return nil
	})
	return waits, err
}

// CommitIgnoresStandbys is the opposite of CommitAwaitsStandby, unless a WAL sender could confirm the commit.
func (c Client) CommitIgnoresStandbys(ctx context.Context) (bool, error) {
	var mayConfirm bool
	err := c.query(ctx, "sender priorities", func(srv *server) error {
		mayConfirm = slices.ContainsFunc(srv.senders, func(s *sender) bool { return srv.senderNames.priority(s.name) > 0 })
		return nil
	})
	if err != nil || mayConfirm {
		return false, err
	}
	waits, err := c.CommitAwaitsStandby(ctx)
	return err == nil && !waits, err
}

// ReleaseCommits does what the checkpointer does, if the backends have read an empty list.
func (c Client) ReleaseCommits(ctx context.Context) error {
	return c.query(ctx, "release commits", func(srv *server) error {
		if srv.config.Parameters[syncNames] == "" {
			srv.syncRepDefined = false
			srv.releaseAll()
		}
		return nil
	})
}

// EndRelease always succeeds, because a simulated query has no effect after its call.
func (c Client) EndRelease(ctx context.Context) error { return ctx.Err() }

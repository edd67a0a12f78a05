package pgtest

import (
	"context"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
)

// A replayLag is the state of a standby that doesn't replay WAL as it arrives. It ends with its server.
type replayLag struct {
	position wal.LSN
	paused   bool
}

// SlowDownReplay makes a running standby replay one record in each interval, until undo is called.
func (i *Instance) SlowDownReplay(interval time.Duration) (undo func()) {
	srv, lag := i.startReplayLag(false)
	if srv == nil {
		return func() {}
	}

	i.world.wg.Go(func() {
		for srv.sleep(interval) {
			if !srv.replayRecord(lag) {
				return
			}
		}
	})
	return func() {
		i.world.mu.Lock()
		defer i.world.mu.Unlock()
		srv.endReplayLag()
	}
}

// PauseReplay is pg_wal_replay_pause().
func (i *Instance) PauseReplay() { i.startReplayLag(true) }

// ResumeReplay is pg_wal_replay_resume().
func (c Client) ResumeReplay(ctx context.Context) error {
	return c.query(ctx, "resume replay", func(srv *server) error {
		if srv.lag != nil && srv.lag.paused {
			srv.endReplayLag()
		}
		return nil
	})
}

// startReplayLag returns nil unless the instance is a running standby.
func (i *Instance) startReplayLag(paused bool) (*server, *replayLag) {
	i.world.mu.Lock()
	defer i.world.mu.Unlock()
	srv := i.srv
	if srv == nil || !srv.ready || srv.primary {
		return nil, nil
	}
	srv.lag = &replayLag{position: srv.data.end(), paused: paused}
	return srv, srv.lag
}

// endReplayLag replays all WAL at once. World.mu must be held.
func (srv *server) endReplayLag() {
	srv.lag = nil
	srv.broadcast()
}

// replayRecord replays the next record, if there is one. It returns false if the lag has ended.
func (srv *server) replayRecord(lag *replayLag) bool {
	srv.instance.world.mu.Lock()
	defer srv.instance.world.mu.Unlock()
	if srv.lag != lag {
		return false
	}

	if rest := srv.data.recordsAfter(lag.position); len(rest) > 0 {
		lag.position = rest[0].end
		srv.broadcast()
	}
	return true
}

// replayed returns the position up to which a standby has replayed. World.mu must be held.
func (srv *server) replayed() wal.LSN {
	if srv.lag != nil {
		return srv.lag.position
	}
	return srv.data.end()
}

// waitReplayed waits until a promotion has no WAL left to replay. It returns false if the server exits first.
func (srv *server) waitReplayed() bool {
	for {
		srv.instance.world.mu.Lock()
		if srv.lag != nil && srv.lag.position >= srv.data.end() {
			srv.lag = nil
		}
		done, changed := srv.booted && srv.lag == nil, srv.changed
		srv.instance.world.mu.Unlock()
		if done {
			return true
		}

		select {
		case <-changed:
		case <-srv.exited:
			return false
		}
	}
}

// addTo corrects a sample that assumes that all WAL is replayed. lag may be nil.
func (lag *replayLag) addTo(s *postgresql.Sample) {
	if lag == nil {
		return
	}
	if lag.position < s.Replayed {
		s.Replayed, s.AwaitsWAL, s.AtEnd = lag.position, false, false
	}
	if lag.paused {
		s.ReplayWait = cluster.ReplayPaused
	}
}

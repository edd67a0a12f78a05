// Package tablespace keeps a keeper's instance from writing to the tablespaces of another one (protocol.md K41).
//
// Start with Watcher, which decides when the tablespaces are checked. datadir.TablespaceGuard does that.
package tablespace

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	// interval is how often the tablespaces are checked.
	interval = 100 * time.Millisecond
	// pauseFactor is how many times longer than a check the pause after it is at least, up to
	// maxInterval. A check lists all files of a tablespace that has only temporary or unlogged relations.
	pauseFactor = 10
	maxInterval = time.Second

	// urgentInterval applies for urgentPeriod after a CREATE TABLESPACE. A standby on another machine may replay that
	// before the master has claimed the files, and the next statement often fills them.
	urgentInterval = time.Millisecond
	urgentPeriod   = time.Second

	// lastCheckTimeout is how long a disk that hangs may delay the keeper's shutdown.
	lastCheckTimeout = time.Second
)

// Guard checks the tablespaces of the running instance. See datadir.TablespaceGuard.
type Guard interface {
	Check(isMaster bool) (stoppedFor postgresql.SharedTablespace, err error)
	AwaitLink(ctx context.Context) bool
	StopSuspending()
}

// Watcher checks the tablespaces periodically, and at once after a CREATE TABLESPACE.
type Watcher struct {
	Guard       Guard
	View        func() clusterview.View
	Transitions *log.Transitions
}

// Run stops a standby that uses the files of another instance, until ctx ends. That can't wait for a step, for the
// store or for the end of a pause, because those files may be the master's.
func (w Watcher) Run(ctx context.Context) {
	ended := make(chan struct{})
	go func() { // it outlives the keeper's loops if a disk hangs
		defer close(ended)
		w.watch(ctx)
	}()

	<-ctx.Done()
	select {
	case <-ended:
	case <-time.After(lastCheckTimeout):
	}
}

// watch makes the checks. A CREATE TABLESPACE suspends a standby's replay, and only a check resumes it. So the checks
// continue with the last known role while the cluster data is unusable, and one more follows StopSuspending. A keeper
// that has never known its role checks nothing, so a suspension from before its start lasts until it has cluster data.
func (w Watcher) watch(ctx context.Context) {
	var known clusterview.View
	var urgentUntil mono.Time
	for {
		began, isLast := w.Transitions.Clock(), ctx.Err() != nil
		if isLast {
			w.Guard.StopSuspending()
		}
		if view := w.View(); view.Data != nil {
			known = view
		}
		if known.Data != nil {
			w.check(known.MasterDB() != nil)
		}
		if isLast {
			return
		}

		pause := min(max(interval, pauseFactor*w.Transitions.Clock.Since(began)), maxInterval)
		if began < urgentUntil {
			pause = urgentInterval
		}
		pauseCtx, cancel := context.WithTimeout(ctx, pause)
		if w.Guard.AwaitLink(pauseCtx) {
			urgentUntil = w.Transitions.Clock().Add(urgentPeriod)
		}
		cancel()
	}
}

func (w Watcher) check(isMaster bool) {
	shared, err := w.Guard.Check(isMaster)
	message := ""
	if shared.Location != "" {
		message = "stopping postgres immediately: it uses the tablespace of another instance"
	}
	w.Transitions.LogTransition("shared tablespace", shared.Location, zap.WarnLevel, message,
		zap.String("location", shared.Location), zap.String("dataDirectory", shared.Owner))

	if err != nil {
		w.Transitions.LogTransition("tablespaces", "failing", zap.WarnLevel, "cannot check the tablespaces", zap.Error(err))
	} else {
		w.Transitions.LogTransition("tablespaces", "", zap.InfoLevel, "")
	}
}

package proxy

import (
	"context"
	"errors"
	"iter"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/proxy/relay"
	"stolon/internal/proxy/routing"
	"stolon/internal/store"
)

// storedData is one version of the cluster data.
type storedData = store.Versioned[*cluster.ClusterData]

// errOutdated is the cause with which a fence cancels the check in progress.
var errOutdated = errors.New("the cluster data has changed")

// fencer fences the relay as soon as the watch delivers another route. It has its own goroutine,
// because the main loop may be waiting for the store. It also keeps a check that used older cluster
// data from restoring the old route.
type fencer struct {
	relay *relay.Relay
	uid   string

	// mu guards the fields below. The relay reads the clock while it is held,
	// and the simulator suspends a process by blocking in its clock.
	mu          mono.Mutex
	revision    int64                   // of the newest cluster data seen
	route       routing.Route           // the only one on which clients may be forwarded
	cancelCheck context.CancelCauseFunc // nil unless a check is in progress
}

func newFencer(r *relay.Relay, uid string) *fencer {
	return &fencer{relay: r, uid: uid, mu: mono.NewMutex()}
}

// watch fences for each event if necessary, and then sends its data on the returned channel. It never
// waits for the receiver: an unread version is replaced. The channel is closed when the events end.
func (f *fencer) watch(events iter.Seq[store.Event[*cluster.ClusterData]]) <-chan storedData {
	out := make(chan storedData, 1)
	go func() {
		defer close(out)
		for event := range events {
			f.fenceIfRouteChanged(event.Versioned)
			select {
			case <-out:
			default:
			}
			out <- event.Versioned
		}
	}()
	return out
}

// fenceIfRouteChanged fences if data is newer and has another route. Deleted cluster data is left to
// the main loop, which reads it again: no other master can be elected without it.
func (f *fencer) fenceIfRouteChanged(data storedData) {
	if !data.Exists() {
		return
	}
	decision := routing.Decide(data.Value, data.Unusable, f.uid)

	f.mu.Lock()
	defer f.mu.Unlock()
	if data.Revision <= f.revision {
		return
	}
	f.revision = data.Revision
	if decision.Data == routing.DataUnusable || decision.Route == f.route {
		return
	}

	f.route = decision.Route
	f.relay.Fence()
	if f.cancelCheck != nil {
		f.cancelCheck(errOutdated)
	}
}

// recordRead records the revision that the main loop has read. It can be lower than the watched one
// after the store was restored. If the watch has delivered a newer one, the check's conditional write fails.
func (f *fencer) recordRead(revision int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.revision = revision
}

// setTargetIfCurrent sets the relay's target and deadline. It returns false instead if the watch has
// delivered newer cluster data than the revision that the check used.
func (f *fencer) setTargetIfCurrent(revision int64, route routing.Route, target string, deadline mono.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.revision > revision {
		return false
	}
	f.route = route
	f.relay.SetTarget(target, relay.Until(deadline))
	return true
}

// beginCheck returns the context for one check, which a fence cancels with the cause errOutdated.
func (f *fencer) beginCheck(ctx context.Context) (checkCtx context.Context, end func()) {
	checkCtx, cancel := context.WithCancelCause(ctx)
	f.mu.Lock()
	defer f.mu.Unlock()

	f.cancelCheck = cancel
	return checkCtx, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.cancelCheck = nil
		cancel(nil)
	}
}

package proxy

import (
	"context"
	"errors"
	"iter"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/proxy/relay"
	"stolon/internal/proxy/routing"
	"stolon/internal/store"
)

// storedData is one version of the cluster data.
type storedData = store.Versioned[*cluster.ClusterData]

// errOutdated ends a check whose cluster data is out of date.
var errOutdated = errors.New("the cluster data has changed")

// fence stands between the watch and the clients. A goroutine of its own cuts clients
// off as soon as the watch shows another route, even while the proxy's loop waits for an
// answer from the store. That answer can't bring back the old route, because its check
// used older cluster data.
type fence struct {
	fwd *relay.Forwarder
	uid string

	// sem is held by the goroutine that uses the fields below. It is a channel rather than
	// a mutex because the forwarder reads the clock meanwhile, which in the simulator takes
	// as long as the process is stopped.
	sem         chan struct{}
	newest      int64             // revision of the last change of the cluster data that the watch has shown
	route       routing.Route     // that clients may be forwarded on
	cancelCheck func(cause error) // ends the check under way; nil: none is
}

func newFence(fwd *relay.Forwarder, uid string) *fence {
	return &fence{fwd: fwd, uid: uid, sem: make(chan struct{}, 1)}
}

func (f *fence) lock()   { f.sem <- struct{}{} }
func (f *fence) unlock() { <-f.sem }

// cutOnChange passes each version on after it has cut off the clients that it concerns. It doesn't wait for
// the reader: a version that is still unread is replaced. The channel is closed when the watch ends.
func (f *fence) cutOnChange(events iter.Seq[store.Event[*cluster.ClusterData]]) <-chan storedData {
	out := make(chan storedData, 1)
	go func() {
		defer close(out)
		for event := range events {
			f.cutIfOutdated(event.Versioned)
			select {
			case <-out:
			default:
			}
			out <- event.Versioned
		}
	}()
	return out
}

// cutIfOutdated cuts clients off if the change is newer cluster data with
// another route. Cluster data that is gone is left to the proxy's loop, which reads first:
// without it no other master can be elected.
func (f *fence) cutIfOutdated(data storedData) {
	if !data.Exists() {
		return
	}
	v := evaluate(data, f.uid)
	f.lock()
	defer f.unlock()
	if data.Revision <= f.newest {
		return
	}
	f.newest = data.Revision
	if v.unusable != nil || v.Route == f.route {
		return // unusable data changes no route
	}
	f.route = v.Route
	f.fwd.Cut()
	if f.cancelCheck != nil {
		f.cancelCheck(errOutdated)
	}
}

// noteRead records that the cluster data of this revision was read, so that the watch
// has shown nothing newer that a conditional write would not notice. After a restore of
// the store the revision may be a lower one.
func (f *fence) noteRead(revision int64) {
	f.lock()
	defer f.unlock()
	f.newest = revision
}

// forwardIfCurrent forwards clients to address, unless the watch has shown newer cluster data
// than the revision that the check used. Then it reports false.
func (f *fence) forwardIfCurrent(revision int64, route routing.Route, address string, until time.Duration) bool {
	f.lock()
	defer f.unlock()
	if f.newest > revision {
		return false
	}
	f.route = route
	f.fwd.Lead(address, until)
	return true
}

// whileCurrent returns a context that ends with ctx, or with errOutdated as its cause
// when the clients are cut off.
func (f *fence) whileCurrent(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	f.lock()
	defer f.unlock()
	f.cancelCheck = cancel
	return ctx, func() {
		f.lock()
		defer f.unlock()
		f.cancelCheck = nil
		cancel(nil)
	}
}

// evaluate returns what the stored cluster data means for the proxy with the uid.
func evaluate(data storedData, uid string) evaluation {
	return evaluation{Result: routing.Evaluate(data.Value, data.Unusable, uid), unusable: data.Unusable}
}

// evaluation is what the cluster data means, and why it can't be used.
type evaluation struct {
	routing.Result
	unusable error
}

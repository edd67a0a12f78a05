package clusterview

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"

	"stolon/internal/cluster"
	"stolon/internal/log"
	"stolon/internal/store"
)

// Options configures a Reader.
type Options struct {
	Transitions *log.Transitions
	Store       *store.Client
	Timeout     time.Duration // of each read, including its retries

	KeeperUID  string
	BootUUID   string
	ClusterUID string // of the keeper's previous run; "" if there was none
}

// An Update says what a read or a watch event has done to the view.
type Update struct {
	// Changed reports that the view differs from the previous one.
	Changed bool
	// PositionsNeeded reports that the proxies were fenced, or that the switchover has changed.
	PositionsNeeded bool
}

// Reader reads the store for the whole keeper, and holds the View. It is safe for concurrent use.
type Reader struct {
	opts  Options
	log   *log.Transitions
	store *store.Client

	onUpdate    []func(Update)
	onOperation []func()

	// reading serializes the reads of the cluster data, so that an earlier read never overwrites the result of a later
	// one.
	reading *semaphore.Weighted

	mu   sync.Mutex
	view View
}

// New returns a Reader that has read nothing yet.
func New(o Options) *Reader {
	return &Reader{
		opts:    o,
		store:   o.Store,
		log:     o.Transitions,
		reading: semaphore.NewWeighted(1),
		view:    View{KeeperUID: o.KeeperUID, BootUUID: o.BootUUID, ClusterUID: o.ClusterUID},
	}
}

// OnUpdate has f called after each update of the view, except for operations. It must precede all reads.
func (r *Reader) OnUpdate(f func(Update)) { r.onUpdate = append(r.onUpdate, f) }

// OnOperation has f called when an operation for keepers has been submitted or withdrawn. It must precede all reads.
func (r *Reader) OnOperation(f func()) { r.onOperation = append(r.onOperation, f) }

func (r *Reader) updated(u Update) {
	for _, f := range r.onUpdate {
		f(u)
	}
}

// View returns the last known state.
func (r *Reader) View() View {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.view
}

func (r *Reader) recordUpToDate() {
	now := r.log.Clock()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.view.UpToDateAt = now
}

// Store returns the client through which the Reader reads.
func (r *Reader) Store() *store.Client { return r.store }

// MaxIterationTime returns the longest time that one iteration of a keeper's loop may take. An iteration makes a few
// requests to PostgreSQL and to the store, and may wait for another loop that does.
func (r *Reader) MaxIterationTime() time.Duration {
	return 3*r.View().Settings().RequestTimeout.Duration + 3*r.opts.Timeout
}

// Run watches the store until ctx ends.
func (r *Reader) Run(ctx context.Context) {
	var g sync.WaitGroup
	g.Go(func() { r.watchClusterData(ctx) })
	g.Go(func() { r.watchSwitchover(ctx) })
	g.Go(func() { r.watchRequests(ctx) })
	g.Wait()
}

func (r *Reader) watchClusterData(ctx context.Context) {
	for event := range r.store.DataRecord().Watch(ctx) {
		if event.Exists() {
			r.setClusterData(event.Versioned, false)
		} else if event.Reset {
			r.mu.Lock()
			r.view.Absent = true
			r.mu.Unlock()
			r.updated(Update{Changed: true})
		}
	}
}

// ReadClusterData reads the cluster data linearizably, and updates the view.
func (r *Reader) ReadClusterData(ctx context.Context) error {
	if err := r.reading.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.reading.Release(1)

	data, err := r.store.DataRecord().Get(ctx)
	if err != nil {
		return err
	}
	r.setClusterData(data, true)
	return nil
}

// setClusterData updates the view. Only a linearizable read can lower the revision, as after a restore of the store.
func (r *Reader) setClusterData(data store.Versioned[*cluster.ClusterData], linearizable bool) {
	if err := data.Unusable; err != nil {
		r.log.LogTransition("cluster data", err.Error(), zap.ErrorLevel,
			"cluster data can't be used, leaving the instance as it is",
			zap.Error(err), zap.String("repair", cluster.Repair(err)))
	} else if data.Value != nil {
		r.log.LogTransition("cluster data", "", zap.InfoLevel, "")
	}

	now := r.log.Clock()
	r.mu.Lock()
	if data.Revision < r.view.Revision && !linearizable {
		r.mu.Unlock()
		return
	}
	changed := data.Revision != r.view.Revision
	fenced := r.view.setData(data, now)
	r.mu.Unlock()

	r.updated(Update{Changed: changed, PositionsNeeded: fenced})
}

func (r *Reader) watchSwitchover(ctx context.Context) {
	for event := range r.store.SwitchoverRecord().Watch(ctx) {
		r.mu.Lock()
		r.view.Switchover = event.Value
		r.mu.Unlock()
		r.updated(Update{Changed: true, PositionsNeeded: true})
	}
}

// ReadSwitchover reads the switchover in progress linearizably, and returns nil if there is none. A switchover that has
// ended before the cluster data is read can no longer change that data (protocol.md W1).
func (r *Reader) ReadSwitchover(ctx context.Context) (*cluster.Switchover, error) {
	switchover, err := r.store.SwitchoverRecord().Get(ctx)
	return switchover.Value, err
}

// Package clusterview is what a keeper sees of its cluster in the store: the cluster data, a
// switchover under way, and what operators ask for. It decides nothing.
//
// Reader.Run follows all of it. That only wakes the keeper: before it acts it reads again.
package clusterview

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/store"
)

// View is what was last seen of the cluster. What its pointers lead to is never changed.
type View struct {
	KeeperUID string
	BootUUID  string               // of this process
	Data      *cluster.ClusterData // nil: none, or not usable
	// dataSettings are those of Data; nil without it. See Settings.
	dataSettings *cluster.Settings
	Absent       bool                // the store was seen to hold none
	Revision     int64               // of the cluster data
	ClusterUID   string              // of the last usable cluster data
	BootSeen     bool                // it has named this process
	CutAt        mono.Time           // when the route was last seen cut
	Switchover   *cluster.Switchover // that is under way; nil for none
	Requests     store.Requests
}

// Settings returns the settings of the cluster.
func (v View) Settings() cluster.Settings {
	if v.dataSettings == nil {
		return (*cluster.Spec)(nil).Settings()
	}
	return *v.dataSettings
}

// DB returns the db assigned to the keeper, or nil.
func (v View) DB() *cluster.DB {
	if v.Data == nil {
		return nil
	}
	return v.Data.DBOf(v.KeeperUID)
}

// PositionsMatter reports whether an election or a switchover may compare positions.
func (v View) PositionsMatter() bool { return v.Data != nil && RouteCut(v.Data) || v.TakesOver() }

// TakesOver reports whether this keeper's db is the target of the switchover under way.
func (v View) TakesOver() bool {
	st, db := v.Switchover, v.DB()
	return st != nil && db != nil && st.Target == db.UID && st.Phase != cluster.RollingBack && st.Phase != cluster.Electing
}

// Aim is what a long step is for.
type Aim struct {
	DB, followed, address, port string
	Role                        cluster.Role
	Master                      bool
	handover                    cluster.SwitchoverPhase
}

// ErrNoLongerWanted reports that a step was given up.
var ErrNoLongerWanted = errors.New("the cluster data no longer asks for this step")

// Aim returns the aim of the cluster data as last seen.
func (v View) Aim() Aim {
	db := v.DB()
	if db == nil {
		return Aim{}
	}
	a := Aim{DB: db.UID, Role: db.Spec.Role, Master: v.Data.Cluster.Status.Master == db.UID}
	if v.Switchover != nil && v.Switchover.Master == db.UID {
		a.handover = v.Switchover.Phase
	}
	if f := db.Spec.FollowConfig; f != nil {
		a.followed = f.DBUID
		if followed := v.Data.DBs[f.DBUID]; followed != nil {
			a.address, a.port = followed.Status.ListenAddress, followed.Status.Port
		}
	}
	return a
}

// Reader reads the store for the whole keeper, and knows what was last seen of the
// cluster. Its watches only wake the other loops: every step is decided on a linearizable
// read.
type Reader struct {
	*log.Transitions
	store *store.Client
	opts  Options

	// readSem is held while the cluster data is read, so that of two readings the later
	// one wins.
	readSem chan struct{}

	mu   sync.Mutex
	last View
}

// Options is what a Reader needs.
type Options struct {
	Transitions           *log.Transitions
	Store                 *store.Client
	KeeperUID, ClusterUID string // ClusterUID is that of the last run; "" for none
	BootUUID              string
	Timeout               time.Duration // of each read with its repetitions
	// Seen is called after each look at the cluster data or the switchover.
	Seen func(changed, cut bool)
	// OperationChanged is called when an operation for keepers has been submitted or withdrawn.
	OperationChanged func(cluster.OperationKind)
}

// New returns a Reader that has seen nothing yet.
func New(o Options) *Reader {
	r := &Reader{
		Transitions: o.Transitions, opts: o,
		readSem: make(chan struct{}, 1), last: View{KeeperUID: o.KeeperUID, BootUUID: o.BootUUID, ClusterUID: o.ClusterUID},
	}
	r.store = o.Store.WithReadRetries(o.Timeout, func() time.Duration { return r.View().Settings().SleepInterval.Duration })
	return r
}

// View returns what was last seen.
func (r *Reader) View() View {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last
}

// Turn returns the longest time that one turn of a loop may take: each asks the
// instance and the store a few times, and waits for another loop that does.
func (r *Reader) Turn() time.Duration {
	return 3*r.View().Settings().RequestTimeout.Duration + 3*r.opts.Timeout
}

// Run follows what the store holds until ctx ends.
func (r *Reader) Run(ctx context.Context) {
	var g sync.WaitGroup
	g.Go(func() { r.watch(ctx) })
	g.Go(func() { r.watchSwitchover(ctx) })
	g.Go(func() { r.watchRequests(ctx) })
	g.Wait()
}

// watch follows the cluster data.
func (r *Reader) watch(ctx context.Context) {
	for event := range r.store.DataRecord().Watch(ctx) {
		if event.Exists() {
			r.useClusterData(event.Versioned, false)
		} else if event.Reset {
			r.mu.Lock()
			r.last.Absent = true
			r.mu.Unlock()
			r.opts.Seen(true, false)
		}
	}
}

// ReadClusterData reads the cluster data linearizably.
func (r *Reader) ReadClusterData(ctx context.Context) error {
	select {
	case r.readSem <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-r.readSem }()
	data, err := r.store.DataRecord().Get(ctx)
	if err != nil {
		return err
	}
	r.useClusterData(data, true)
	return nil
}

// Store returns a client that repeats a read that hangs, so that it delays a heartbeat by less than its interval.
func (r *Reader) Store() *store.Client { return r.store }

// ReadKey is deprecated: use Store.
func (r *Reader) ReadKey(ctx context.Context, key string) (kv *store.KV, err error) {
	return r.store.Get(ctx, key)
}

// useClusterData takes in the stored cluster data.
func (r *Reader) useClusterData(data store.Versioned[*cluster.ClusterData], linearizable bool) {
	cd, revision := data.Value, data.Revision
	err := data.Unusable
	if err != nil {
		r.LogTransition("cluster data", err.Error(), zap.ErrorLevel, "cluster data can't be used, leaving the instance as it is", zap.Error(err), zap.String("repair", cluster.Repair(err)))
	} else if cd != nil {
		r.LogTransition("cluster data", "", zap.InfoLevel, "")
	}
	var settings *cluster.Settings
	if cd != nil {
		all := cd.Cluster.Spec.Settings()
		settings = &all
	}
	r.mu.Lock()
	before := r.last
	if revision < before.Revision && !linearizable {
		r.mu.Unlock()
		return // an old event
	}
	changed := revision != before.Revision
	cut := changed && cd != nil && RouteCut(cd) && (before.Data == nil || before.Data.Proxy == nil || before.Data.Proxy.Generation != cd.Proxy.Generation)
	r.last.Revision, r.last.Data, r.last.dataSettings, r.last.Absent = revision, cd, settings, !data.Exists()
	if cut {
		r.last.CutAt = r.Clock()
	}
	if cd != nil {
		r.last.ClusterUID = cd.Cluster.UID
		if me := cd.Keepers[before.KeeperUID]; me != nil && me.Status.BootUUID == r.opts.BootUUID {
			r.last.BootSeen = true
		}
	}
	r.mu.Unlock()
	r.opts.Seen(changed, cut)
}

// watchSwitchover follows the switchover under way.
func (r *Reader) watchSwitchover(ctx context.Context) {
	for event := range r.store.SwitchoverRecord().Watch(ctx) {
		r.mu.Lock()
		r.last.Switchover = event.Value
		r.mu.Unlock()
		r.opts.Seen(true, true)
	}
}

// ReadSwitchover reads the switchover under way linearizably. That its record is gone, read
// before the cluster data, means that it can't change these any more (doc/protocol.md W1).
func (r *Reader) ReadSwitchover(ctx context.Context) (*cluster.Switchover, error) {
	switchover, err := r.store.SwitchoverRecord().Get(ctx)
	return switchover.Value, err
}

// RouteCut reports whether the proxies forward no client, in a cluster that has been
// initialised.
func RouteCut(cd *cluster.ClusterData) bool {
	return cd.Cluster.Status.Phase == cluster.Normal && cd.Proxy != nil && cd.Proxy.Spec.MasterDBUID == ""
}

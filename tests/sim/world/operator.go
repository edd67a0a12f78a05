package world

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
	"stolon/internal/store/kv"
)

// Operator does what stolonctl does, over a connection to the store that has no faults. It
// reports unexpected errors to the observer.
type Operator struct{ w *World }

// connect returns a client, and the function that closes it.
func (o *Operator) connect() (*store.Client, func()) {
	p := &Process{World: o.w, Kind: Stolonctl, Name: string(Stolonctl), ID: string(Stolonctl)}
	p.storeClient = o.w.Store.Server.Client(p.ID, nil)
	return store.NewClient(o.w.dependencies(p).Store, "sim", "c"), func() { _ = p.storeClient.Close() }
}

// newID returns the ID for a request.
func (o *Operator) newID() string {
	r := o.w.RNG("request").At(uint64(o.w.Trace.Elapsed()))
	return r.UID()
}

// check reports err unless it is one of the expected refusals. It returns whether err is nil.
func (o *Operator) check(command string, err error, refusals ...error) bool {
	refused := slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) })
	if refused {
		o.w.Trace.Printf("operator: %s refused: %v", command, err)
	} else if err != nil {
		o.w.observer.Failed(fmt.Errorf("operator: %s: %w", command, err))
	}
	return err == nil
}

// Update edits the cluster data.
func (o *Operator) Update(description string, edit func(*cluster.ClusterData)) {
	o.w.Trace.Printf("operator: %s", description)
	client, disconnect := o.connect()
	defer disconnect()

	o.check(description, client.Update(context.Background(), func(cd *cluster.ClusterData) error {
		edit(cd)
		return nil
	}))
}

// UpdateSpec edits the cluster spec.
func (o *Operator) UpdateSpec(description string, edit func(*cluster.Spec)) {
	o.Update(description, func(cd *cluster.ClusterData) { edit(cd.Cluster.Spec) })
}

// SetParameter sets a PostgreSQL parameter in the spec.
func (o *Operator) SetParameter(name, value string) {
	o.UpdateSpec(fmt.Sprintf("set %s to %s", name, value), func(spec *cluster.Spec) {
		parameters := map[string]string{}
		maps.Copy(parameters, spec.PGParameters)
		parameters[name] = value
		spec.PGParameters = parameters
	})
}

// SetSynchronous enables or disables synchronous replication.
func (o *Operator) SetSynchronous(enabled bool) {
	o.UpdateSpec(fmt.Sprintf("set synchronousReplication to %t", enabled), func(spec *cluster.Spec) {
		spec.SynchronousReplication = &enabled
	})
}

// FailKeeper is "stolonctl failkeeper".
func (o *Operator) FailKeeper(name string) {
	o.Update("failkeeper "+name, func(cd *cluster.ClusterData) {
		if k := cd.Keepers[name]; k != nil {
			k.Status.ForceFail = true
		}
	})
}

// RemoveKeeper is "stolonctl removekeeper".
func (o *Operator) RemoveKeeper(name string) {
	o.Update("removekeeper "+name, func(cd *cluster.ClusterData) {
		if db := cd.DBOf(name); db != nil {
			delete(cd.DBs, db.UID)
		}
		delete(cd.Keepers, name)
	})
}

// Adopt runs event.AdoptCommand: it creates a new cluster with the same spec from the data of a keeper.
func (o *Operator) Adopt(keeper string) {
	o.w.Trace.Printf("operator: init with the data of %s", keeper)
	client, disconnect := o.connect()
	defer disconnect()

	old := o.w.ClusterData()
	spec := *old.Cluster.Spec
	spec.InitMode = new(cluster.InitExisting)
	spec.ExistingConfig = &cluster.ExistingConfig{KeeperUID: keeper}
	o.check("init", client.Replace(context.Background(), store.Replacement{
		Data: cluster.New(o.newID(), &spec, time.Now()), Old: old, OldExists: true, DiscardData: true,
		Entry: cluster.HistoryEntry{What: event.InitRequested},
	}))
}

// Promote promotes a standby cluster. It may be called once.
func (o *Operator) Promote() {
	o.UpdateSpec("promote", func(spec *cluster.Spec) { spec.Role = new(cluster.RoleMaster) })
	close(o.w.writable)
}

// submit submits an operation on a db. It returns the function that withdraws it, or nil if it was
// refused.
func (o *Operator) submit(op *cluster.Operation, db *cluster.DB) (withdraw func()) {
	op.ID = o.newID()
	op.Target = o.w.ClusterData().TargetOf(db)
	o.w.Trace.Printf("operator: %s %s of db %s, %+v", op.Kind, op.ID, db.UID, op.Args)

	client, disconnect := o.connect()
	revoke, err := client.Submit(o.w.ctx, *op)
	if !o.check(string(op.Kind), err, store.ErrInProgress, store.ErrOldLeader, store.ErrNoSentinel) {
		disconnect()
		return nil
	}
	return func() {
		_ = revoke() // it may be complete already
		disconnect()
	}
}

// SwitchoverTo requests an ordinary switchover to a keeper, or to any if target is "".
func (o *Operator) SwitchoverTo(target string) {
	o.Switchover(cluster.OperationArgs{To: target, Timeout: 5 * time.Second}, 15*time.Second)
}

// Switchover requests a switchover, which may be refused, and does not wait for it.
func (o *Operator) Switchover(args cluster.OperationArgs, withdrawAfter time.Duration) {
	withdraw := o.submit(&cluster.Operation{Kind: cluster.OpSwitchover, Args: args}, o.w.ClusterData().Master())
	if withdraw != nil {
		o.w.Go(func() {
			o.w.Sleep(withdrawAfter)
			withdraw()
		})
	}
}

// Reinit requests a resync of a db. With last, it does so even if no other standby could take over.
// It returns the function that withdraws the request, or nil if the request was refused.
func (o *Operator) Reinit(db *cluster.DB, last bool) (withdraw func()) {
	return o.submit(&cluster.Operation{Kind: cluster.OpReinit, Args: cluster.OperationArgs{LastStandby: last}}, db)
}

// Restart requests a restart of a db's instance. It returns a function that reports whether the
// restart is complete, and one that withdraws the request, or nil if that was refused.
func (o *Operator) Restart(db *cluster.DB) (done func() bool, withdraw func()) {
	op := cluster.Operation{Kind: cluster.OpRestart}
	return func() bool {
		info := o.w.Store.State().Keepers[db.Spec.KeeperUID]
		healthy := info.PostgresState != nil && info.PostgresState.Healthy
		return info.Results.Has(op) && info.Downtime == "" && healthy
	}, o.submit(&op, db)
}

// Pause pauses the cluster, with an expiry unless that is 0. It reports whether it was accepted.
func (o *Operator) Pause(expiry time.Duration) bool {
	pause := cluster.Pause{ID: o.newID(), Since: time.Now(), By: "operator"}
	if expiry != 0 {
		pause.Until = pause.Since.Add(expiry)
	}
	o.w.Trace.Printf("operator: pause %s, expiry %s", pause.ID, expiry)
	client, disconnect := o.connect()
	defer disconnect()

	errRefused := errors.New("precondition failed")
	err := client.Pause(o.w.ctx, pause, func(state *store.State) error {
		if why := plan.PauseRefusal(state.View, state.Sentinels); why != "" {
			return fmt.Errorf("%w: %s", errRefused, why)
		}
		return nil
	}, cluster.HistoryEntry{What: event.Paused})
	return o.check("pause", err, errRefused)
}

// Resume ends the pause, if there is one.
func (o *Operator) Resume() {
	o.w.Trace.Printf("operator: resume")
	client, disconnect := o.connect()
	defer disconnect()

	_, err := client.Resume(context.Background(), cluster.HistoryEntry{What: event.Resumed})
	o.check("resume", err)
}

// DeleteProxyInfo deletes the key of a proxy, as an operator or Consul may.
func (o *Operator) DeleteProxyInfo(p *Process) {
	o.w.Trace.Printf("operator: delete the key of %s", p.ID)
	client := o.w.Store.Server.Client(string(Stolonctl), nil)
	defer func() { _ = client.Close() }()

	_, err := client.Commit(context.Background(), nil, []kv.Op{{Key: o.w.Store.Keys.ProxyKey(p.UID), Delete: true}})
	o.check("delete a proxy's key", err)
}

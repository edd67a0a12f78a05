package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// A keeper017 brings its instance to what the cluster data asks, one look after
// the other: it starts an old master as a primary, promotes before it has asked
// for synchronous standbys, and rewinds by the number of a timeline.
type keeper017 struct {
	old
	db    door
	files files
	mu    sync.Mutex
	state *cluster.PostgresState
	data  string // uid of the cluster
}

// state017 is dbstate, which both versions write alike.
type state017 struct {
	UID              string
	Generation       int64
	Initializing     bool
	InitPGParameters map[string]string
}

func (s *sim) bootKeeper017(p *proc, disk map[string][]byte) {
	k := &keeper017{old: p.asOld(p.name), db: door{p, partsOf(s.instances[p.n-1])}, files: files{p, disk}}
	p.run(k.Run)
}

func (k *keeper017) Run(ctx context.Context) error {
	interval := 5 * time.Second
	if err := k.db.Stop(ctx, postgresql.Fast); err != nil {
		return nil
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		k.every(ctx, func(ctx context.Context) time.Duration { k.sample(ctx); return interval / 2 })
	})
	wg.Go(func() {
		k.every(ctx, func(ctx context.Context) time.Duration { k.tell(ctx); return interval })
	})
	k.every(ctx, func(ctx context.Context) time.Duration {
		cd, _, err := k.store.ClusterData(ctx)
		if err != nil || cd == nil {
			return interval
		}
		interval = cd.Cluster.Spec.Settings().SleepInterval.Duration
		k.mu.Lock()
		k.data = cd.Cluster.UID
		k.mu.Unlock()
		if err := k.converge(ctx, cd); err != nil {
			k.p.s.detail("%s: %v", k.p.id, err)
		}
		return interval
	})
	wg.Wait()
	if !k.p.dead() {
		_ = k.db.Stop(k.p.life, postgresql.Fast)
	}
	return nil
}

func (k *keeper017) load() (st state017) {
	b, _ := k.files.Load("dbstate")
	_ = json.Unmarshal(b, &st)
	return st
}

func (k *keeper017) save(st state017) error {
	b, err := json.Marshal(st)
	if err != nil {
		return err
	}
	return k.files.Save("dbstate", b)
}

func (k *keeper017) converge(ctx context.Context, cd *cluster.ClusterData) error {
	own := cd.Keepers[k.p.name]
	if own == nil {
		return nil
	}
	db := cd.DBOf(k.p.name)
	if db == nil || own.Status.BootUUID != k.p.id {
		return k.db.Stop(ctx, postgresql.Fast)
	}
	st := k.load()
	if st.Initializing {
		st = state017{}
	}
	if st.UID != db.UID {
		if db.Spec.InitMode != cluster.InitResync {
			return errors.New("another db's data, and no way to make this one's")
		}
		st = state017{UID: db.UID, Initializing: true}
		if err := k.save(st); err != nil {
			return err
		}
		if err := k.resync(ctx, cd, db); err != nil {
			return err
		}
	}
	if err := k.run(ctx, cd, db); err != nil {
		return err
	}
	st.Generation, st.Initializing = db.Generation, false
	return k.save(st)
}

// source is where the db's data comes from.
func source(cd *cluster.ClusterData, db *cluster.DB) (postgresql.Source, error) {
	if db.Spec.FollowConfig == nil || cd.DBs[db.Spec.FollowConfig.DBUID] == nil {
		return postgresql.Source{}, errors.New("no db to follow")
	}
	f := cd.DBs[db.Spec.FollowConfig.DBUID]
	return postgresql.Source{
		Host: f.Status.ListenAddress, Port: f.Status.Port, ApplicationName: conf.ApplicationName(db.UID), Slot: conf.SlotName(db.UID),
	}, nil
}

func (k *keeper017) resync(ctx context.Context, cd *cluster.ClusterData, db *cluster.DB) error {
	from, err := source(cd, db)
	if err != nil {
		return err
	}
	if err := k.db.Stop(ctx, postgresql.Fast); err != nil {
		return err
	}
	look, err := k.db.Inspect(ctx)
	if err != nil {
		return err
	}
	if db.Spec.UsePgrewind && look.Initialized && look.SystemID == cd.DBs[db.Spec.FollowConfig.DBUID].Status.SystemID {
		if k.db.Rewind(ctx, from, nil) == nil {
			return nil
		}
	}
	return k.db.BaseBackup(ctx, from, postgresql.BackupMetadata{}, func(string) {})
}

func (k *keeper017) run(ctx context.Context, cd *cluster.ClusterData, db *cluster.DB) error {
	look, err := k.db.Inspect(ctx)
	if err != nil {
		return err
	}
	c := conf.Config{Parameters: map[string]string{"max_connections": "100"}, HBA: []string{"host all all 0.0.0.0/0 md5"}}
	for name, value := range db.Spec.PGParameters {
		c.Parameters[name] = value
	}
	c.Parameters["synchronous_standby_names"] = conf.SyncNames(db.Spec.SynchronousStandbys, db.Spec.ExternalSynchronousStandbys)
	if db.Spec.Role == cluster.RoleStandby {
		from, err := source(cd, db)
		if err != nil {
			return err
		}
		c.Recovery = &conf.Recovery{
			Standby: true, PrimarySlotName: from.Slot, TargetTimeline: "latest",
			PrimaryConninfo: fmt.Sprintf("host=%s port=%s application_name=%s", from.Host, from.Port, from.ApplicationName),
		}
	}
	promote := c.Recovery == nil && look.StandbySignal
	if promote && !look.Running {
		c.Recovery = &conf.Recovery{Standby: true}
	}
	switch {
	case !look.Running:
		if err := k.db.Start(ctx, c, false); err != nil {
			return err
		}
		if err := k.db.WaitReady(ctx); err != nil {
			return err
		}
	case !promote:
		if err := k.db.Reload(ctx, c); err != nil {
			return err
		}
	}
	if promote {
		if err := k.db.Promote(ctx); err != nil {
			return err
		}
		c.Recovery = nil
		if err := k.db.Reload(ctx, c); err != nil {
			return err
		}
	}
	return k.slots(ctx, db)
}

// slots makes those of the followers, and drops others that it made.
func (k *keeper017) slots(ctx context.Context, db *cluster.DB) error {
	there, err := k.db.Slots(ctx)
	if err != nil {
		return err
	}
	wanted := map[string]bool{}
	for _, uid := range db.Spec.Followers {
		wanted[conf.SlotName(uid)] = true
	}
	for _, s := range there {
		if !wanted[s.Name] {
			_ = k.db.DropSlot(ctx, s.Name)
		}
		delete(wanted, s.Name)
	}
	for _, name := range cluster.SortedKeys(wanted) {
		if err := k.db.CreateSlot(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func (k *keeper017) sample(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	st := k.load()
	out := &cluster.PostgresState{UID: st.UID, Generation: st.Generation, ListenAddress: k.p.s.network.nameOf(k.p.n), Port: pgPort, SynchronousStandbys: []string{}}
	if x, err := k.db.Sample(ctx); err == nil {
		out.Healthy, out.SystemID, out.TimelineID, out.XLogPos = true, x.SystemID, x.TimelineID, x.Position
		out.TimelinesHistory, out.OlderWalFile = x.History[max(0, len(x.History)-2):], x.OldestWAL
		for _, r := range x.Standbys {
			if uid, ok := conf.DBUID(r.ApplicationName); ok && r.SyncState == "sync" {
				out.SynchronousStandbys = append(out.SynchronousStandbys, uid)
			}
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.state = out
}

func (k *keeper017) tell(ctx context.Context) {
	k.mu.Lock()
	able, sync := k.p.name != k.p.s.plan.noMaster, k.p.name != k.p.s.plan.noSync
	info := cluster.KeeperInfo{
		InfoUID: k.infoUID(), UID: k.p.name, ClusterUID: k.data, BootUUID: k.p.id,
		PostgresBinaryVersion: cluster.BinaryVersion{Maj: 15, Min: 4}, PostgresState: k.state, CanBeMaster: &able, CanBeSynchronousReplica: &sync,
	}
	k.mu.Unlock()
	if info.ClusterUID != "" {
		_ = k.publish(ctx, k.store.KeeperKey(k.p.name), info, 0)
	}
}

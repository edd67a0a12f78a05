package legacy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/tests/sim/world"
)

// keeper models the keeper of 0.17. It starts a former master as a primary, promotes before it has
// configured the synchronous standbys, and identifies a timeline by its ID alone.
type keeper struct {
	daemon
	pg world.Instance

	mu         sync.Mutex
	interval   time.Duration
	clusterUID string
	state      *cluster.PostgresState
}

func newKeeper(d daemon) *keeper {
	return &keeper{daemon: d, pg: d.p.Instance(), interval: defaultInterval}
}

func (k *keeper) run(ctx context.Context) error {
	if err := k.pg.Stop(ctx, postgresql.Fast); err != nil {
		return err
	}

	var wg sync.WaitGroup
	wg.Go(func() { k.loop(ctx, k.sample) })
	wg.Go(func() { k.loop(ctx, k.report) })
	k.loop(ctx, func(ctx context.Context) time.Duration {
		k.debug(k.reconcile(ctx))
		return k.sleepInterval()
	})
	wg.Wait()

	return k.pg.Stop(context.WithoutCancel(ctx), postgresql.Fast)
}

func (k *keeper) sleepInterval() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.interval
}

func (k *keeper) loadState() world.DBState {
	return world.ParseDBState(k.p.Host.StateFiles()[world.DBStateFile])
}

func (k *keeper) saveState(state world.DBState) error {
	content, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return k.p.Files().Save(world.DBStateFile, content)
}

func (k *keeper) reconcile(ctx context.Context) error {
	cd, _, err := k.store.ClusterData(ctx)
	if err != nil || cd == nil {
		return err
	}
	k.mu.Lock()
	k.interval = cd.Cluster.Spec.Settings().SleepInterval.Duration
	k.clusterUID = cd.Cluster.UID
	k.mu.Unlock()

	own, db := cd.Keepers[k.p.UID], cd.DBOf(k.p.UID)
	if own == nil {
		return nil
	}
	if db == nil || own.Status.BootUUID != k.p.ID {
		return k.pg.Stop(ctx, postgresql.Fast)
	}

	state := k.loadState()
	if state.Initializing || state.UID != db.UID {
		if db.Spec.InitMode != cluster.InitResync {
			return errors.New("the data belongs to another db, and initMode is not resync")
		}
		state = world.DBState{UID: db.UID, Initializing: true}
		if err := k.saveState(state); err != nil {
			return err
		}
		if err := k.resync(ctx, cd, db); err != nil {
			return err
		}
	}

	if err := k.applySpec(ctx, cd, db); err != nil {
		return err
	}
	if err := k.updateSlots(ctx, db); err != nil {
		return err
	}
	state.Generation, state.Initializing = db.Generation, false
	return k.saveState(state)
}

// upstream returns the instance that the db follows.
func upstream(cd *cluster.ClusterData, db *cluster.DB) (postgresql.Source, error) {
	if db.Spec.FollowConfig == nil || cd.DBs[db.Spec.FollowConfig.DBUID] == nil {
		return postgresql.Source{}, errors.New("no db to follow")
	}

	followed := cd.DBs[db.Spec.FollowConfig.DBUID]
	return postgresql.Source{
		Host:            followed.Status.ListenAddress,
		Port:            followed.Status.Port,
		ApplicationName: conf.ApplicationName(db.UID),
		Slot:            conf.SlotName(db.UID),
	}, nil
}

func (k *keeper) resync(ctx context.Context, cd *cluster.ClusterData, db *cluster.DB) error {
	from, err := upstream(cd, db)
	if err != nil {
		return err
	}
	if err := k.pg.Stop(ctx, postgresql.Fast); err != nil {
		return err
	}
	dir, err := k.pg.Inspect(ctx)
	if err != nil {
		return err
	}

	sameCluster := dir.Initialized && dir.SystemID == cd.DBs[db.Spec.FollowConfig.DBUID].Status.SystemID
	if db.Spec.UsePgrewind && sameCluster && k.pg.Rewind(ctx, from, nil) == nil {
		return nil
	}
	return k.pg.BaseBackup(ctx, from, postgresql.BackupMetadata{}, func(string) {})
}

func postgresConfig(cd *cluster.ClusterData, db *cluster.DB) (conf.Config, error) {
	config := conf.Config{
		Parameters: map[string]string{"max_connections": "100"},
		HBA:        []string{"host all all 0.0.0.0/0 md5"},
	}
	maps.Copy(config.Parameters, db.Spec.PGParameters)
	config.Parameters["synchronous_standby_names"] = conf.SyncNames(
		db.Spec.SynchronousStandbys, db.Spec.ExternalSynchronousStandbys)
	if db.Spec.Role != cluster.RoleStandby {
		return config, nil
	}

	from, err := upstream(cd, db)
	config.Recovery = &conf.Recovery{
		Standby:         true,
		PrimarySlotName: from.Slot,
		PrimaryConninfo: fmt.Sprintf("host=%s port=%s application_name=%s", from.Host, from.Port, from.ApplicationName),
		TargetTimeline:  "latest",
	}
	return config, err
}

// applySpec starts, reloads or promotes the instance.
func (k *keeper) applySpec(ctx context.Context, cd *cluster.ClusterData, db *cluster.DB) error {
	dir, err := k.pg.Inspect(ctx)
	if err != nil {
		return err
	}
	config, err := postgresConfig(cd, db)
	if err != nil {
		return err
	}
	needsPromotion := config.Recovery == nil && dir.StandbySignal

	if !dir.Running {
		initial := config
		if needsPromotion {
			initial.Recovery = &conf.Recovery{Standby: true}
		}
		if err := k.pg.Start(ctx, initial, false); err != nil {
			return err
		}
		if err := k.pg.WaitReady(ctx); err != nil || !needsPromotion {
			return err
		}
	}
	if needsPromotion {
		if err := k.pg.Promote(ctx); err != nil {
			return err
		}
	}
	return k.pg.Reload(ctx, config)
}

// updateSlots creates the slots of the followers and drops all others.
func (k *keeper) updateSlots(ctx context.Context, db *cluster.DB) error {
	slots, err := k.pg.Slots(ctx)
	if err != nil {
		return err
	}

	missing := map[string]bool{}
	for _, uid := range db.Spec.Followers {
		missing[conf.SlotName(uid)] = true
	}
	for _, slot := range slots {
		if !missing[slot.Name] {
			k.debug(k.pg.DropSlot(ctx, slot.Name))
		}
		delete(missing, slot.Name)
	}
	for _, name := range cluster.SortedKeys(missing) {
		if err := k.pg.CreateSlot(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func (k *keeper) sample(ctx context.Context) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	local := k.loadState()
	state := &cluster.PostgresState{
		UID:                 local.UID,
		Generation:          local.Generation,
		ListenAddress:       k.p.Host.AdvertisedAddress(),
		Port:                world.PostgresPort,
		SynchronousStandbys: []string{},
	}
	if sample, err := k.pg.Sample(ctx); err == nil {
		state.Healthy = true
		state.SystemID = sample.ServerSystemID
		state.TimelineID = sample.TimelineID
		state.XLogPos = sample.Position
		state.TimelinesHistory = sample.History[max(0, len(sample.History)-2):]
		state.OlderWalFile = sample.OldestWAL
		for _, standby := range sample.Standbys {
			if uid, ok := conf.DBUID(standby.ApplicationName); ok && standby.SyncState == "sync" {
				state.SynchronousStandbys = append(state.SynchronousStandbys, uid)
			}
		}
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.state = state
	return k.interval / 2
}

func (k *keeper) report(ctx context.Context) time.Duration {
	config := k.p.World.Config
	k.mu.Lock()
	info := cluster.KeeperInfo{
		InfoUID:                 k.newInfoUID(),
		UID:                     k.p.UID,
		ClusterUID:              k.clusterUID,
		BootUUID:                k.p.ID,
		PostgresBinaryVersion:   cluster.BinaryVersion{Maj: 15, Min: 4},
		PostgresState:           k.state,
		CanBeMaster:             new(k.p.Name != config.NeverMaster),
		CanBeSynchronousReplica: new(k.p.Name != config.NeverSynchronous),
	}
	k.mu.Unlock()

	if info.ClusterUID != "" {
		k.debug(k.publish(ctx, k.store.Raw().KeeperKey(k.p.UID), info, 0))
	}
	return k.sleepInterval()
}

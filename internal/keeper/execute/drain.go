package execute

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/store"
)

// DrainTimeout is how long the replacement of a synchronous standby may make no progress before it is stopped.
const DrainTimeout = 3 * time.Second

// DrainStandby waits until the master's commits no longer wait for the keeper's standby, or its replacement stalls.
// Stopping the standby earlier would block every write. announce must publish the request to replace the standby;
// it is called only if commits may wait for the standby, and the spec lets them continue without it.
func DrainStandby(ctx context.Context, view clusterview.View, client *store.Client, log *zap.Logger, announce func()) {
	db := view.DB()
	if db == nil || !reconcile.BlocksCommits(view.Data, db.UID) {
		return
	}
	log = log.With(zap.String("db", db.UID))
	settings := view.Data.Cluster.Spec.Settings()
	if settings.MinSynchronousStandbys > 0 && !view.Data.EnoughSyncStandbysWithout(db.UID, settings, nil) {
		log.Warn("stopping a synchronous standby that no other one can replace: writes wait until it is back")
		return
	}

	log.Info("waiting until the master no longer waits for this standby")
	announce()

	// A read shows how slow the store is, and so how long each step of the replacement may take.
	timeout, sent := DrainTimeout, time.Now()
	if _, err := client.DataRecord().Get(ctx); err == nil {
		timeout += cluster.StoreDelay(time.Since(sent), cluster.ConvergenceCalls)
	}
	watchCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(timeout, cancel)
	defer timer.Stop()

	var step int64
	for data := range client.DataRecord().Watch(watchCtx) {
		if data.Value == nil {
			break
		}
		if !reconcile.BlocksCommits(data.Value, db.UID) {
			return
		}
		if master := data.Value.Master(); master.Generation+master.Status.CurrentGeneration > step {
			step = master.Generation + master.Status.CurrentGeneration
			timer.Reset(timeout)
		}
	}
	if ctx.Err() == nil {
		log.Warn("the master still waits for this standby, stopping anyway: writes wait until it is back or replaced, " +
			"unless minSynchronousStandbys is 0")
	}
}

package keeper

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

const (
	checkupInterval = time.Minute
	// checkupRetryInterval follows a checkup that the instance didn't answer, or that has found a problem whose repair
	// "stolonctl status" should show at once.
	checkupRetryInterval = 5 * time.Second
	// checkupPollInterval is how soon a new postmaster gets a checkup. It may have loaded other collation libraries.
	checkupPollInterval = time.Second
	dataSizeInterval    = time.Hour
)

// runCheckups periodically collects the facts that "stolonctl doctor" evaluates. The next heartbeat publishes them.
func (k *Keeper) runCheckups(ctx context.Context) {
	var dataSize int64
	var measuredAt mono.Time
	var dueAt mono.Time
	var checkedPID int
	var collations map[string]string // an election needs those of a master that has failed

	for mono.Sleep(ctx, checkupPollInterval) {
		now := k.opts.Clock()
		report := k.status.load().instance
		restarted := report.Sampled && report.PID != checkedPID
		if restarted {
			checkedPID = report.PID
		} else if now < dueAt {
			continue
		}
		measure := measuredAt.IsZero() || now.Sub(measuredAt) >= dataSizeInterval

		checkupCtx, cancel := withRequestTimeout(ctx, k.reader.View())
		checkup, err := k.opts.Checkup(checkupCtx, measure)
		if measure && checkupCtx.Err() != nil {
			measuredAt = now // with millions of files the next attempt would time out too
		}
		cancel()
		if ctx.Err() != nil {
			return
		}

		if err != nil {
			k.log.Debug("the instance did not answer the checkup", zap.Error(err))
			dueAt = k.opts.Clock().Add(checkupRetryInterval)
			checkup.Collations = collations
		} else {
			if measure {
				dataSize, measuredAt = checkup.DataSize, now
			}
			checkup.DataSize = dataSize
			collations = checkup.Collations
			dueAt = now.Add(checkupInterval)
			if len(checkup.StoppedSubscriptions) > 0 {
				dueAt = now.Add(checkupRetryInterval)
			}
		}

		checkup.Time, checkup.Volumes = cluster.Published(time.Now()), k.disks.Volumes()
		checkup.SuperuserAuth = string(k.opts.Superuser.Method)
		checkup.ReplicationAuth = string(k.opts.Replication.Method)
		k.conditions.checkup.set(&checkup)
		k.statusChanged.Notify()
	}
}

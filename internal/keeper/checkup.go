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
	// checkupRetryInterval precedes the first checkup, and follows one that the instance didn't answer.
	checkupRetryInterval = 5 * time.Second
	checkupTimeout       = 5 * time.Second
	dataSizeInterval     = time.Hour
)

// runCheckups periodically collects the facts that "stolonctl doctor" evaluates. The next heartbeat publishes them.
func (k *Keeper) runCheckups(ctx context.Context) {
	var dataSize int64
	var measuredAt mono.Time

	for delay := checkupRetryInterval; mono.Sleep(ctx, delay); {
		now := k.opts.Clock()
		measure := measuredAt.IsZero() || now.Sub(measuredAt) >= dataSizeInterval

		checkupCtx, cancel := context.WithTimeout(ctx, checkupTimeout)
		checkup, err := k.opts.Checkup(checkupCtx, measure)
		cancel()
		if ctx.Err() != nil {
			return
		}

		if err != nil {
			k.log.Debug("the instance did not answer the checkup", zap.Error(err))
			delay = checkupRetryInterval
		} else {
			if measure {
				dataSize, measuredAt = checkup.DataSize, now
			}
			checkup.DataSize = dataSize
			delay = checkupInterval
		}

		checkup.Time, checkup.Volumes = cluster.Published(time.Now()), k.disks.Volumes()
		checkup.SuperuserAuth = string(k.opts.Superuser.Method)
		checkup.ReplicationAuth = string(k.opts.Replication.Method)
		k.conditions.checkup.set(&checkup)
	}
}

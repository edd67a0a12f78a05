package keeper

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
)

const (
	checkupEvery  = time.Minute
	checkupAgain  = 5 * time.Second // after one in which the instance did not answer
	checkupLimit  = 5 * time.Second
	dataSizeEvery = time.Hour
)

// checkupLoop looks now and then at what "stolonctl doctor" judges. The next heartbeat
// publishes it.
func (k *Keeper) checkupLoop(ctx context.Context) {
	timer := time.NewTimer(checkupAgain)
	defer timer.Stop()
	var size int64 // of the data, and when it was last asked for; 0: never
	var sizeAt time.Duration
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		now := k.opts.Clock()
		stale := sizeAt == 0 || now-sizeAt >= dataSizeEvery
		limited, cancel := context.WithTimeout(ctx, checkupLimit)
		c, err := k.opts.Checkup(limited, stale)
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			k.log.Debug("checkup without an answer of the instance", zap.Error(err))
			timer.Reset(checkupAgain)
		default:
			if stale {
				size, sizeAt = c.DataSize, now
			}
			c.DataSize = size
			timer.Reset(checkupEvery)
		}
		c.Time, c.Volumes = cluster.Published(time.Now()), k.disks.Volumes()
		k.updateShared(func(s *shared) { s.checkup = &c })
	}
}

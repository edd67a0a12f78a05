package monitor

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
)

// lookTimeout bounds the look at a master that was lost; one that is there, or
// whose host is, answers at once.
const lookTimeout = 200 * time.Millisecond

// lookPause lies between two times that an instance is told to look for its master.
const lookPause = 250 * time.Millisecond

// suspectMaster checks whether the followed db takes connections, once the instance has
// lost it: the sentinel wants to know when it refuses them (doc/protocol.md S3). As soon as
// the db takes them, the instance connects to it again.
func (o *Monitor) suspectMaster(parent context.Context, r Report) {
	suspect, accepts := "", false
	if db, address := lostPrimary(o.opts.Cluster.View(), r); db != "" {
		ctx, cancel := context.WithTimeout(parent, lookTimeout)
		conn, err := o.opts.Dial(ctx, address)
		cancel()
		if err == nil {
			conn.Close()
			accepts = true
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			suspect = db
		}
	}
	o.update(func(s *Observation) { s.Suspect = suspect })
	if accepts {
		o.lookForMaster(parent)
	} else {
		o.acceptedSince = 0
	}
}

// lookForMaster has the instance connect to its master, unless it has just been told to. If it
// can't stream, for example because the master has removed the WAL, it is left alone after
// fastFor. Each time it would ask the archive too, more often than users may want.
func (o *Monitor) lookForMaster(ctx context.Context) {
	now := o.Clock()
	if o.acceptedSince == 0 {
		o.acceptedSince = now
	}
	if now.Sub(o.lookedForMaster) < lookPause || now.Sub(o.acceptedSince) > fastFor {
		return
	}
	o.lookedForMaster = now
	if err := o.opts.Postmaster.WakeRecovery(ctx); err != nil && ctx.Err() == nil {
		o.Logger.Debug("the standby looks for its master by itself only", zap.Error(err))
	}
}

// lostPrimary returns the db that the instance should stream from and doesn't, and its
// address; "" when it does, or never has.
func lostPrimary(v clusterview.View, r Report) (db, address string) {
	own := v.DB()
	if own == nil || r.Sample == nil || r.Sample.Primary || r.Sample.ReceiverUp || own.UID != r.DBUID ||
		own.Spec.FollowConfig == nil || own.Spec.FollowConfig.Type != cluster.FollowInternal {
		return "", ""
	}
	followed := v.Data.DBs[own.Spec.FollowConfig.DBUID]
	if followed == nil || followed.Status.ListenAddress == "" || followed.Status.Port == "" {
		return "", ""
	}
	return followed.UID, net.JoinHostPort(followed.Status.ListenAddress, followed.Status.Port)
}

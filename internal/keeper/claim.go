package keeper

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// claimPollInterval is how often a keeper that claims its UID checks for another keeper's heartbeat.
const claimPollInterval = 250 * time.Millisecond

// claimUID makes sure that no other keeper runs with this UID. It reports whether the data directory belongs to the
// UID, which is false only if ctx ended before a new directory could be claimed.
//
// A keeper that starts with a running keeper's UID and another data directory is misconfigured. The cluster would take
// it for that keeper's next process, and the real keeper would stop its PostgreSQL. So either the last info with this
// UID must be from this data directory, or its publisher must stay silent for as long as a heartbeat can take. If the
// store is unreachable, a directory that has been in use proceeds, because its PostgreSQL may be running.
func (k *Keeper) claimUID(ctx context.Context) (owned bool, err error) {
	isNew := k.stored.State().Keeper.UID == ""
	claim := func() (bool, error) {
		if isNew {
			return true, k.saveIdentity()
		}
		return true, nil
	}

	var lastInfoUID string
	var silentSince mono.Time
	for ctx.Err() == nil {
		info, heartbeatInterval, err := k.readOwnInfo(ctx)
		switch {
		case err != nil && !isNew:
			return true, nil
		case err != nil:
			k.transitions.LogTransition("claim", "down", zap.ErrorLevel,
				"store unreachable, cannot check whether another keeper has this uid", zap.Error(err))
			k.conditions.activity.set(awaitingStore)
			lastInfoUID = ""
		case excludesOtherKeeper(info, k.dataDirID, isNew):
			return claim()
		case lastInfoUID == "":
			lastInfoUID, silentSince = info.InfoUID, k.opts.Clock()
			k.log.Info("another data directory had this uid; waiting until its keeper is known to be silent",
				zap.String("keeper", k.uid))
			k.conditions.activity.set("another data directory had this uid, and its keeper may still run")
		case info.InfoUID != lastInfoUID:
			return false, fmt.Errorf("uid %q belongs to a keeper that runs with another data directory%s: "+
				"give this one a uid of its own, or stop the other one first", k.uid, describeAddress(info))
		case k.opts.Clock.Since(silentSince) > heartbeatInterval+k.opts.StoreTimeout:
			return claim()
		}
		mono.Sleep(ctx, claimPollInterval)
	}
	return !isNew, nil
}

// excludesOtherKeeper reports whether the last info with this UID, which may be nil, shows that no other keeper runs
// with it. An info that names no data directory is assumed to be from this one, unless this one is new.
func excludesOtherKeeper(info *cluster.KeeperInfo, dataDirID string, isNew bool) bool {
	if info == nil || info.Stopping {
		return true
	}
	return info.DataDirectory == dataDirID || (info.DataDirectory == "" && !isNew)
}

// readOwnInfo returns the last info with this keeper's UID, or nil, and the interval at which keepers publish.
func (k *Keeper) readOwnInfo(ctx context.Context) (*cluster.KeeperInfo, time.Duration, error) {
	var spec *cluster.Spec // nil has the defaults
	var reads errgroup.Group
	reads.Go(func() error {
		data, err := k.reader.Store().DataRecord().Get(ctx)
		if data.Value != nil {
			spec = data.Value.Cluster.Spec
		}
		return err
	})

	info, err := k.reader.Store().KeeperRecord(k.uid).Get(ctx)
	if err := cmp.Or(reads.Wait(), err); err != nil {
		return nil, 0, err
	}
	return info.Value, spec.Settings().SleepInterval.Duration, nil
}

func describeAddress(info *cluster.KeeperInfo) string {
	if s := info.PostgresState; s != nil && s.ListenAddress != "" {
		return fmt.Sprintf(" (its PostgreSQL is at %s port %s)", s.ListenAddress, s.Port)
	}
	return ""
}

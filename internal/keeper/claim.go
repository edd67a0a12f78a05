package keeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"stolon/internal/cluster"
	"stolon/internal/keeper/progress"
	"stolon/internal/mono"
	"stolon/internal/postgresql/pgwire"
	"stolon/internal/store"
)

const (
	// claimPollInterval is how often a keeper that claims its UID checks whether the holder still runs.
	claimPollInterval = 250 * time.Millisecond
	// claimProbeTimeout limits a connection to the holder or its instance.
	claimProbeTimeout = 3 * time.Second
)

// errUIDTaken means that another keeper runs with this keeper's UID.
var errUIDTaken = errors.New("another keeper runs with this uid")

// A uidClaim is the permission to publish. The zero value is none.
//
// A keeper publishes its info only while no other keeper can be running with its UID (protocol.md K24). Otherwise the
// cluster would take the publisher for the other keeper's next process, and the other keeper would stop its PostgreSQL.
type uidClaim struct {
	granted bool
	// replaces is the InfoUID of the previous holder's last info; "" if there was none.
	replaces string
}

// mayReplace reports whether the publisher may overwrite the stored info, which is nil if there is none. Otherwise the
// UID is claimed again.
func (k *Keeper) mayReplace(stored *cluster.KeeperInfo) bool {
	claim := k.claim.Get()
	if !claim.granted {
		return false
	}
	if stored == nil || stored.BootUUID == k.opts.BootUUID || stored.InfoUID == claim.replaces {
		return true
	}

	k.claim.Set(uidClaim{})
	k.claimLost.Notify()
	return false
}

// claimAtStart claims the UID. A keeper whose data directory has been in use doesn't wait for an unreachable store,
// because its PostgreSQL may be running; keepClaim then makes the claim later.
func (k *Keeper) claimAtStart(ctx context.Context) error {
	if k.stored.State().Keeper.UID == "" {
		if err := k.awaitClaim(ctx); err != nil {
			return err
		}
		return k.saveIdentity()
	}

	if err := k.claimUID(ctx); errors.Is(err, errUIDTaken) {
		return err
	}
	return nil
}

// keepClaim claims the UID whenever this keeper lacks the claim. It returns the error of awaitClaim.
func (k *Keeper) keepClaim(ctx context.Context) error {
	for {
		if !k.claim.Get().granted {
			if err := k.awaitClaim(ctx); err != nil {
				return err
			}
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-k.claimLost:
		}
	}
}

// awaitClaim repeats claimUID while the store is unreachable. It returns errUIDTaken, or the error of ctx.
func (k *Keeper) awaitClaim(ctx context.Context) error {
	for {
		err := k.claimUID(ctx)
		if err == nil || errors.Is(err, errUIDTaken) {
			return err
		}

		if ctx.Err() == nil {
			k.progress.Activity.Set(progress.AwaitingStore)
			k.transitions.LogTransition("claim", "down", zap.ErrorLevel,
				"store unreachable, cannot check whether another keeper has this uid", zap.Error(err))
		}
		if !mono.Sleep(ctx, claimPollInterval) {
			return ctx.Err()
		}
	}
}

// claimUID sets the claim once the previous holder of the UID is known to be gone. It returns errUIDTaken if that
// keeper still runs, and any other error if the store is unreachable or ctx has ended.
func (k *Keeper) claimUID(ctx context.Context) error {
	previous, err := k.readHolder(ctx)
	if err != nil {
		return err
	}

	switch {
	case previous.hasReleased(), previous.bootUUID == k.opts.BootUUID:
	case previous.mayBeElsewhere(k.address(), k.dataDirID, k.stored.State().Keeper.UID == ""):
		if previous, err = k.awaitHolderGone(ctx, previous); err != nil {
			return err
		}
	case k.keeperAnswers(ctx, previous): // a clone that advertises the original's address
		return k.refuseClaim(ctx, previous)
	}

	k.claim.Set(uidClaim{granted: true, replaces: previous.infoUID})
	k.statusChanged.Notify()
	return nil
}

// awaitHolderGone waits until the holder has been silent for as long as a heartbeat can take, and no member of the
// cluster reaches it or its instance. It returns what was last read of the holder.
func (k *Keeper) awaitHolderGone(ctx context.Context, first holder) (holder, error) {
	k.log.Info("another keeper had this uid, waiting until no member reaches it",
		zap.String("keeper", k.uid), zap.String("address", first.address))
	if first.reserved {
		k.log.Warn("that keeper has recently had a duplicate, so its uid is reserved for it for up to five minutes")
	}
	why := "the keeper at " + first.address + " had this uid, and may still run"
	k.progress.Activity.Set(why)
	k.claiming.SetBlocked(errors.New(why))
	defer k.claiming.SetBlocked(nil)

	before, err := k.opts.Store.State(ctx)
	if err != nil {
		return holder{}, err
	}
	silentAt := k.opts.Clock().Add(first.heartbeatInterval + k.opts.StoreTimeout)

	for mono.Sleep(ctx, claimPollInterval) {
		silent := k.opts.Clock() > silentAt
		current, err := k.readHolder(ctx)
		switch {
		case err != nil, current.hasReleased():
			return current, err
		case current.infoUID != "" && current.infoUID != first.infoUID, k.keeperAnswers(ctx, current):
			return current, k.refuseClaim(ctx, current)
		case !silent, current.reserved:
			continue
		case k.opts.Postmaster.Exited() != nil:
			return current, nil // the instance that others reach is this keeper's own, from before a change of address
		}

		now, err := k.opts.Store.State(ctx)
		if err != nil {
			return current, err
		}
		if !reachedByMembers(k.uid, before.View, now.View) && !k.instanceAnswers(ctx, current) {
			return current, ctx.Err()
		}
	}
	return holder{}, ctx.Err()
}

// refuseClaim records the duplicate for "stolonctl status", and returns errUIDTaken with both addresses.
func (k *Keeper) refuseClaim(ctx context.Context, running holder) error {
	duplicate := cluster.DuplicateKeeper{Running: running.address, Refused: k.address()}
	if err := k.opts.Store.ReportDuplicateKeeper(ctx, k.uid, duplicate); err != nil {
		k.log.Warn("cannot record the duplicate uid in the store", zap.Error(err))
	}
	return fmt.Errorf("%w: keeper %q is at %s, and this one at %s. Give this one an empty --data-dir and a --uid of "+
		"its own. To replace the other one, stop it; this one can start five minutes later",
		errUIDTaken, k.uid, duplicate.Running, duplicate.Refused)
}

// address returns the advertised address of the instance.
func (k *Keeper) address() string {
	return net.JoinHostPort(k.opts.AdvertiseAddress, k.opts.AdvertisePort)
}

// readHolder reads which process had this keeper's UID last.
func (k *Keeper) readHolder(ctx context.Context) (holder, error) {
	var data store.Versioned[*cluster.ClusterData]
	var duplicate store.Versioned[cluster.DuplicateKeeper]
	var reads errgroup.Group
	reads.Go(func() (err error) {
		duplicate, err = k.opts.Store.DuplicateRecord(k.uid).Get(ctx)
		return err
	})
	reads.Go(func() (err error) {
		data, err = k.opts.Store.DataRecord().Get(ctx)
		return err
	})

	info, err := k.opts.Store.KeeperRecord(k.uid).Get(ctx)
	if err := cmp.Or(reads.Wait(), err); err != nil {
		return holder{}, err
	}

	h := holderOf(k.uid, info.Value, data.Value)
	h.reserved = h.address != "" && h.address == duplicate.Value.Running && h.address != k.address()
	return h, nil
}

// keeperAnswers reports whether the holder's process answers on its peer port. Only that process has the certificate.
func (k *Keeper) keeperAnswers(ctx context.Context, h holder) bool {
	hasItsPort := h.host == k.opts.Program.Host && h.peer.Address == k.opts.Peer.Address
	if h.peer.IsZero() || hasItsPort || k.opts.DialPeer == nil {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, claimProbeTimeout)
	defer cancel()
	conn, err := k.opts.DialPeer(ctx, h.peer)
	if err != nil {
		return false
	}
	_ = conn.Close() // nothing was sent
	return true
}

// instanceAnswers reports whether the server at the holder's address has the holder's DB.
func (k *Keeper) instanceAnswers(ctx context.Context, h holder) bool {
	ctx, cancel := context.WithTimeout(ctx, claimProbeTimeout)
	defer cancel()
	dial := func(ctx context.Context) (net.Conn, error) { return k.opts.Dial(ctx, h.address) }
	return h.db != "" && pgwire.VerifyIdentity(ctx, dial, h.db) == nil
}

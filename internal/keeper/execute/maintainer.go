package execute

import (
	"context"
	"errors"

	"go.uber.org/zap"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/log"
	"stolon/internal/postgresql"
)

// roleSetter creates or alters the superuser and the replication role.
type roleSetter interface {
	SetRoles(ctx context.Context, r postgresql.Roles) error
}

// maintainer executes reconcile.Maintain.
type maintainer struct {
	certificates certificateReloader
	sql          interface {
		roleSetter
		EnableSlotFailover(ctx context.Context, name string) error
	}
	credentials Credentials
	leftovers   leftoverSkipper
	oldData     interface {
		removeOnceStreaming(ctx context.Context, in reconcile.Input) error
	}

	memory      *Memory
	transitions *log.Transitions
}

// maintain attempts one task. A failure is logged and published, but doesn't count as that of a step, because the
// instance matches the cluster data.
func (m *maintainer) maintain(ctx context.Context, in reconcile.Input, task reconcile.MaintenanceTask) {
	m.memory.apply(reconcile.MaintenanceAttempted(task))
	switch task {
	case reconcile.SetPasswords:
		m.setPasswords(ctx)
	case reconcile.SkipLeftoverOIDs:
		m.skipLeftoverOIDs(ctx, in.Observed.Incarnation())
	case reconcile.EnableSlotFailover:
		m.enableSlotFailover(ctx, reconcile.SlotsToMakeFailover(in))
	case reconcile.ReloadCertificates:
		m.certificates.reload(ctx, in.Observed.FileParameters)
	case reconcile.RemoveOldData:
		m.removeOldData(ctx, in)
	}
	if ctx.Err() != nil {
		m.memory.apply(reconcile.MaintenanceInterrupted)
	}
}

// setPasswords gives the roles of a primary the current passwords.
func (m *maintainer) setPasswords(ctx context.Context) {
	const failure = "cannot set the new passwords of the roles"
	roles := m.credentials.Roles()
	switch err := m.sql.SetRoles(ctx, roles.Roles); {
	case err == nil:
		m.memory.apply(reconcile.PasswordsSet(roles.Version))
		m.transitions.LogTransition("roles", "", zap.InfoLevel, "")
	case !errors.Is(err, context.Canceled):
		m.transitions.LogTransition("roles", err.Error(), zap.ErrorLevel, failure, zap.Error(err))
		m.memory.apply(reconcile.PasswordsNotSet(failure + ", retrying: " + err.Error()))
	}
}

func (m *maintainer) skipLeftoverOIDs(ctx context.Context, server postgresql.Incarnation) {
	if err := m.leftovers.skip(ctx, server); err == nil {
		m.transitions.LogTransition("leftovers", "", zap.InfoLevel, "")
	} else if ctx.Err() == nil {
		m.transitions.LogTransition("leftovers", err.Error(), zap.WarnLevel,
			"cannot check for files that a crash has left, retrying", zap.Error(err))
	}
}

// enableSlotFailover makes the standbys synchronize these logical slots.
func (m *maintainer) enableSlotFailover(ctx context.Context, names []string) {
	for _, name := range names {
		if err := m.sql.EnableSlotFailover(ctx, name); err == nil {
			m.transitions.Logger.Info("set failover on a logical slot", zap.String("slot", name))
		} else if ctx.Err() == nil && !errors.Is(err, postgresql.ErrSlotBusy) {
			m.memory.apply(reconcile.SlotFailoverNotSet(name))
			m.transitions.LogTransition("failover of slot "+name, "fails", zap.WarnLevel,
				"cannot set failover on a logical slot, retrying", zap.String("slot", name), zap.Error(err))
		}
	}
}

func (m *maintainer) removeOldData(ctx context.Context, in reconcile.Input) {
	switch err := m.oldData.removeOnceStreaming(ctx, in); {
	case err == nil:
		m.memory.apply(reconcile.OldDataChecked)
	case errors.Is(err, errRemovalInterrupted), ctx.Err() != nil:
		m.memory.apply(reconcile.MaintenanceInterrupted)
	default:
		m.transitions.LogTransition("aside", err.Error(), zap.WarnLevel,
			"cannot remove the old data directory", zap.Error(err))
	}
}

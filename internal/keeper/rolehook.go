package keeper

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/hook"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
)

// rolePollInterval is how soon the role hook follows an observation of the instance.
const rolePollInterval = 100 * time.Millisecond

// The values of $STOLON_ROLE.
const (
	roleMaster  = "master"
	roleStandby = "standby"
	roleStopped = "stopped"
)

// roleHook runs Options.RoleHook. It only reads snapshots, so no step waits for it. Calls must not overlap.
type roleHook struct {
	hook      hook.Func
	snapshots snapshot.Source
	log       *zap.Logger
	last      string // "" before the first run
}

// run reports the first role and each change, until ctx ends. It skips roles that have ended during a hook.
func (h *roleHook) run(ctx context.Context) {
	for ctx.Err() == nil {
		if role := roleOf(h.snapshots.Load()); role != "" {
			h.report(ctx, role)
		}
		mono.Sleep(ctx, rolePollInterval)
	}
}

// report runs the hook unless it has run for this role last. Only its timeout ends it, not ctx.
func (h *roleHook) report(ctx context.Context, role string) {
	if role == h.last {
		return
	}
	h.last = role
	if err := h.hook(context.WithoutCancel(ctx), "STOLON_ROLE="+role); err != nil {
		h.log.Warn("--role-hook has failed", zap.String("role", role), zap.Error(err))
	}
}

// roleOf returns the role of the instance, or "" if it is unknown or a primary that is not the elected master.
func roleOf(s snapshot.Snapshot) string {
	observed, db := s.Instance, s.Cluster.DB()
	switch {
	case observed.At.IsZero() || db == nil:
		return ""
	case !observed.Running:
		return roleStopped
	case !observed.HasSample():
		return ""
	case !observed.Primary:
		return roleStandby
	case s.Cluster.Data.Master() == db:
		return roleMaster
	}
	return ""
}

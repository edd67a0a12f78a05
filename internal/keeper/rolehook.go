package keeper

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/hook"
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

// roleHook runs Options.RoleHook. It only reads the status, so no step waits for it. Calls must not overlap.
type roleHook struct {
	hook   hook.Func
	status statusSource
	log    *zap.Logger
	last   string // "" before the first run
}

// run reports the first role and each change, until ctx ends. It skips roles that have ended during a hook.
func (h *roleHook) run(ctx context.Context) {
	for ctx.Err() == nil {
		if role := h.status.load().role(); role != "" {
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

// role returns the role of the instance, or "" if it is unknown or a primary that is not the elected master.
func (s status) role() string {
	report, db := s.instance, s.cluster.DB()
	switch {
	case report.At.IsZero() || db == nil:
		return ""
	case !report.Running:
		return roleStopped
	case !report.HasSample():
		return ""
	case !report.Primary:
		return roleStandby
	case s.cluster.Data.Master() == db:
		return roleMaster
	}
	return ""
}

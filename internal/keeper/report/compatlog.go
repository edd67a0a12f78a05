package keeper

import (
	"context"
	"slices"
	"sync"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
)

// compatLogger logs the lines with which 0.17 reports the state of a keeper. Scripts match them, for example to find
// the keeper of the master (doc/compat.md).
type compatLogger struct {
	log      *zap.Logger
	bootUUID string

	// parametersChanged reports that a change was logged, and its end was not. Only the reconciler uses it.
	parametersChanged bool

	mu     sync.Mutex
	logged []stateLine
}

// stateLine is one of these lines, which may have one field of 0.17. keeper is that of the DB in the field.
type stateLine struct{ message, key, value, keeper string }

const parametersUnchanged = "postgres parameters not changed"

// stateLines returns the lines that 0.17 would log for the status, in its order.
func stateLines(s status, bootUUID string) []stateLine {
	cd, db := s.cluster.Data, s.cluster.DB()
	if cd == nil {
		if s.cluster.Absent {
			return []stateLine{{message: "no cluster data available, waiting for it to appear"}}
		}
		return nil
	}

	switch keeper := cd.Keepers[s.cluster.KeeperUID]; {
	case keeper == nil:
		return []stateLine{{message: "our keeper data is not available, waiting for it to appear"}}
	case db == nil:
		return []stateLine{{message: "no db assigned"}}
	case keeper.Status.BootUUID != bootUUID:
		const message = "our db boot UID is different than the cluster data one, waiting for it to be updated"
		return []stateLine{{message: message, key: "bootUUID", value: bootUUID}}
	}

	var lines []stateLine
	if db.UID != s.stored.DB.UID {
		const message = "current db UID different than cluster data db UID"
		lines = append(lines, stateLine{message: message, key: "cdDB", value: db.UID})
	}

	// A replaced master keeps its role in the cluster data until its DB is removed. It runs as a standby, and scripts
	// must not find two masters.
	isMaster := conf.ModeOf(cd, db) == conf.Primary
	requested := stateLine{message: "our db requested role is master"}
	reached := stateLine{message: "already master"}
	if !isMaster {
		followed := followedUID(db)
		requested = stateLine{"our db requested role is standby", "followedDB", followed, cd.KeeperOf(followed)}
		reached = stateLine{message: "already standby"}
	}
	lines = append(lines, requested)
	if sample := s.sample(); sample != nil && s.instance.DBUID == db.UID && sample.Primary == isMaster {
		lines = append(lines, reached)
	}
	return lines
}

func followedUID(db *cluster.DB) string {
	if db.Spec.FollowConfig == nil {
		return ""
	}
	return db.Spec.FollowConfig.DBUID
}

// logChanges logs the lines that have become true.
func (c *compatLogger) logChanges(s status) {
	lines := stateLines(s, c.bootUUID)
	previous := c.swapLogged(lines)
	for _, line := range lines {
		if !slices.Contains(previous, line) {
			c.write(line)
		}
	}
}

// repeat logs all lines as often as 0.17 does, until ctx ends (--log-compat).
func (c *compatLogger) repeat(ctx context.Context, source statusSource) {
	for mono.Sleep(ctx, source.reader.View().Settings().SleepInterval.Duration) {
		s := source.load()
		lines := stateLines(s, c.bootUUID)
		c.swapLogged(lines)
		for _, line := range lines {
			c.write(line)
		}

		if db := s.cluster.DB(); db != nil && db.UID == s.stored.DB.UID && db.Generation == s.stored.DB.Generation {
			c.log.Info(parametersUnchanged)
			c.log.Info("postgres hba entries not changed")
		}
	}
}

func (c *compatLogger) swapLogged(lines []stateLine) (previous []stateLine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	previous, c.logged = c.logged, lines
	return previous
}

func (c *compatLogger) write(line stateLine) {
	var fields []zap.Field
	if line.value != "" {
		fields = append(fields, zap.String(line.key, line.value))
	}
	if line.keeper != "" {
		fields = append(fields, zap.String("keeper", line.keeper))
	}
	c.log.Info(line.message, fields...)
}

// logReload logs a reload that is about to begin.
func (c *compatLogger) logReload(applied *conf.Applied, step reconcile.Reload, plan reconcile.ReloadPlan) {
	switch {
	case plan.AdmitsUsers:
		c.log.Info("admitting users")
	case applied == nil || step.Requested:
		c.log.Info("reloading postgres instance", zap.Stringer("why", step.Reason))
	case slices.Equal(applied.HBA, step.Config.HBA):
		c.log.Info("postgres parameters changed, reloading postgres instance", zap.Stringer("changed", step.Reason))
		c.parametersChanged = true
	default:
		c.log.Info("postgres hba entries changed, reloading postgres instance", zap.Stringer("changed", step.Reason))
	}
}

// logConverged logs once that a change of parameters is complete.
func (c *compatLogger) logConverged() {
	if c.parametersChanged {
		c.parametersChanged = false
		c.log.Info(parametersUnchanged)
	}
}

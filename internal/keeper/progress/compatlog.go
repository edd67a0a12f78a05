package progress

import (
	"slices"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/postgresql/conf"
)

// CompatLog logs the lines with which 0.17 reports the state of a keeper. Scripts match them, for example to find
// the keeper of the master (doc/reference/compat.md). Only the goroutine that executes the steps
// may use it.
type CompatLog struct {
	log       *zap.Logger
	snapshots snapshot.Source

	// logged has the lines that were true at the last call of LogChanges.
	logged []stateLine
	// loggedUnchanged reports that the configuration was logged as unchanged, and has not changed since.
	loggedUnchanged bool
}

// stateLine is one of these lines, which may have one field of 0.17. keeper is that of the DB in the field.
type stateLine struct{ message, key, value, keeper string }

// stateLines returns the lines that 0.17 would log for the snapshot, in its order.
func stateLines(s snapshot.Snapshot) []stateLine {
	cd, db := s.Cluster.Data, s.Cluster.DB()
	if cd == nil {
		if s.Cluster.Absent {
			return []stateLine{{message: "no cluster data available, waiting for it to appear"}}
		}
		return nil
	}

	switch keeper := cd.Keepers[s.Cluster.KeeperUID]; {
	case keeper == nil:
		return []stateLine{{message: "our keeper data is not available, waiting for it to appear"}}
	case db == nil:
		return []stateLine{{message: "no db assigned"}}
	case keeper.Status.BootUUID != s.Cluster.BootUUID:
		const message = "our db boot UID is different than the cluster data one, waiting for it to be updated"
		return []stateLine{{message: message, key: "bootUUID", value: s.Cluster.BootUUID}}
	}

	var lines []stateLine
	if db.UID != s.Stored.DB.UID {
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
	if sample := s.Sample(); sample != nil && s.Instance.DBUID == db.UID && sample.Primary == isMaster {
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

// LogChanges logs the lines that have become true.
func (c *CompatLog) LogChanges() {
	lines := stateLines(c.snapshots.Load())
	for _, line := range lines {
		if !slices.Contains(c.logged, line) {
			c.write(line)
		}
	}
	c.logged = lines
}

func (c *CompatLog) write(line stateLine) {
	var fields []zap.Field
	if line.value != "" {
		fields = append(fields, zap.String(line.key, line.value))
	}
	if line.keeper != "" {
		fields = append(fields, zap.String("keeper", line.keeper))
	}
	c.log.Info(line.message, fields...)
}

// LogReload logs a reload that is about to begin.
func (c *CompatLog) LogReload(applied *conf.Applied, step reconcile.Reload, plan reconcile.ReloadPlan) {
	switch {
	case plan.AdmitsUsers:
		c.log.Info("admitting users")
	case applied == nil || step.Requested:
		c.log.Info("reloading postgres instance", zap.Stringer("why", step.Reason))
	case slices.Equal(applied.HBA, step.Config.HBA):
		c.log.Info("postgres parameters changed, reloading postgres instance", zap.Stringer("changed", step.Reason))
		c.loggedUnchanged = false
	default:
		c.log.Info("postgres hba entries changed, reloading postgres instance", zap.Stringer("changed", step.Reason))
		c.loggedUnchanged = false
	}
}

// LogConverged logs that the configuration is in force, once after the start and once after each change.
func (c *CompatLog) LogConverged() {
	if !c.loggedUnchanged {
		c.loggedUnchanged = true
		c.log.Info("postgres parameters not changed")
		c.log.Info("postgres hba entries not changed")
	}
}

package keeper

import (
	"context"
	"encoding/json"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
)

// asksRestart reports whether an operator asks for a restart of the instance that was not
// begun yet.
func (s shared) asksRestart() bool { return s.isAsked(s.Requests.Restart, s.restartedFor) }

// asksReload reports whether an operator asks for a reload of the instance that was not done
// yet.
func (s shared) asksReload() bool { return s.isAsked(s.Requests.Reload, s.reloadedFor) }

// asksCrash reports whether an operator asks this process to end the instance as a crash
// would, which it has not done yet.
func (s shared) asksCrash(bootUUID string) bool {
	return s.Requests.Crash.BootUUID == bootUUID && s.isAsked(s.Requests.Crash, s.crashedFor)
}

// killedLimit is how long PostgreSQL stays down after a drill has killed it.
const killedLimit = 30 * time.Second

// staysDown reports whether the master's PostgreSQL, which a drill has killed, isn't started yet, so
// that another DB is elected. It is started again if the command ends, the cluster is paused or
// killedLimit passes before that, and by another process of the keeper.
func (s shared) staysDown(now time.Duration) bool {
	return s.killedAt != 0 && now < s.killedAt+killedLimit && s.Requests.Crash.ID == s.crashedFor && s.Aim().Master && s.PauseID() == ""
}

// isAsked reports whether the request is for the instance, and another one than the last.
func (s shared) isAsked(r cluster.InstanceRequest, last string) bool {
	return r.ID != "" && r.ID != last && r.ClusterUID == s.ClusterUID && r.DB == s.local.DB.UID
}

// copyAsked reads whether an operator wants the db's data copied, however well the data here
// would fit. The order names the db, which is new, so that it is used once (doc/protocol.md
// K16).
func (c *converger) copyAsked(ctx context.Context, in reconcile.Input) (bool, error) {
	if in.Data == nil {
		return false, nil
	}
	db := in.Data.DBOf(c.uid)
	if db == nil || db.Spec.InitMode != cluster.InitResync || db.UID == in.Own.State.UID && !in.Own.State.Initializing {
		return false, nil
	}
	kv, err := c.reader.ReadKey(ctx, c.opts.Store.ExtKey(cluster.ExtForceResync+db.UID))
	if err != nil || kv == nil {
		return false, err
	}
	var order cluster.ForceResync
	return json.Unmarshal(kv.Value, &order) == nil && order.ClusterUID == in.Data.Cluster.UID && order.DB == db.UID, nil
}

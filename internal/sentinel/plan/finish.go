package plan

import (
	"maps"

	"stolon/internal/cluster"
)

// finish updates everything that is derived from the steps' changes, and returns the decision.
func finish(d *draft) Decision {
	copySettings(d)
	updateFollowers(d.data)
	bumpGenerations(d)
	updateRestartTurn(d)
	dropObsoleteMarks(d)
	updateElectionRecord(d)
	updateLastRoute(d)
	requestProbes(d)

	if mustWrite(d) {
		updateReplayedRecord(d)
		setChangeTimes(d.data, d.in.Data, d.timer.Wall)
		d.out.Data = d.data
		d.out.Records = d.records
	}
	d.out.Wake = nextWake(d)
	return d.out
}

// dropObsoleteMarks deletes the records about DBs that were removed, and forced resyncs that are done.
func dropObsoleteMarks(d *draft) {
	maps.DeleteFunc(d.records.Forked, func(uid, _ string) bool { return d.data.DBs[uid] == nil })
	maps.DeleteFunc(d.records.ForceResync, func(uid string, _ cluster.ForceResync) bool {
		db := d.data.DBs[uid]
		return db == nil || db.Spec.InitMode != cluster.InitResync
	})
}

package plan

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"time"

	"stolon/internal/cluster"
)

// maxHealthyTimeAge limits the age of a healthy keeper's recorded LastHealthyTime.
const maxHealthyTimeAge = 10 * time.Minute

// mustWrite reports whether the draft is worth a write. Positions alone are written once per sleepInterval,
// and times of health only when they are old, so the sentinel of an idle cluster writes nothing.
func mustWrite(d *draft) bool {
	switch {
	case d.wal.urgent, !d.records.Equal(d.in.Records):
		return true
	case d.in.NewLeader && len(d.data.DBs) > 0: // the stored positions and times may be old
		return true
	case healthyTimesStale(d), positionsStale(d):
		return true
	}
	return !equalJSON(withoutVolatile(d.data), withoutVolatile(d.in.Data))
}

// healthyTimesStale reports whether a LastHealthyTime is so old that its keeper could be removed too early.
func healthyTimesStale(d *draft) bool {
	maxAge := min(maxHealthyTimeAge, d.settings.DeadKeeperRemovalInterval.Duration/4)
	for uid, k := range d.data.Keepers {
		stored := d.in.Data.Keepers[uid]
		if stored != nil && k.Status.Healthy && k.Status.LastHealthyTime.Sub(stored.Status.LastHealthyTime) > maxAge {
			return true
		}
	}
	return false
}

// positionsStale reports whether the stored positions are too old for the next leader, for tools, or for a
// sentinel of 0.17, which compares them as if they were from the same moment.
func positionsStale(d *draft) bool {
	// The age is negative if the last writer's wall clock is ahead, and then proves nothing.
	if age := d.timer.Wall.Sub(d.in.Data.ChangeTime); age >= 0 && age < d.settings.SleepInterval.Duration {
		return false
	}

	for uid, db := range d.data.DBs {
		stored := d.in.Data.DBs[uid]
		if stored == nil {
			continue
		}
		now, was := db.Status, stored.Status
		if now.XLogPos != was.XLogPos || now.OlderWalFile != was.OlderWalFile || now.UnarchivedFrom != was.UnarchivedFrom {
			return true
		}
	}
	return false
}

// withoutVolatile returns a shallow copy of cd without the fields that don't cause a write by themselves.
func withoutVolatile(cd *cluster.ClusterData) *cluster.ClusterData {
	stable, stableCluster := *cd, *cd.Cluster
	stable.ChangeTime = time.Time{}
	stableCluster.ChangeTime = time.Time{}
	stable.Cluster = &stableCluster

	stable.Keepers = maps.Clone(cd.Keepers)
	for uid, keeper := range cd.Keepers {
		if keeper != nil {
			k := *keeper
			k.ChangeTime = time.Time{}
			k.Status.LastHealthyTime = time.Time{}
			// A keeper's death is written with the decision that it causes. A graceful shutdown needs a write of its own,
			// because the keeper's info may expire before any decision is due.
			if k.Status.Ended != cluster.Stopped {
				k.Status.Ended = ""
				k.Status.DiedAfter = ""
			}
			stable.Keepers[uid] = &k
		}
	}

	stable.DBs = maps.Clone(cd.DBs)
	for uid, original := range cd.DBs {
		if original != nil {
			db := *original
			db.ChangeTime = time.Time{}
			db.Status.XLogPos = 0
			db.Status.OlderWalFile = ""
			db.Status.UnarchivedFrom = 0
			stable.DBs[uid] = &db
		}
	}
	return &stable
}

// setChangeTimes sets the change time of each part of cd that differs from stored.
func setChangeTimes(cd, stored *cluster.ClusterData, now time.Time) {
	cd.ChangeTime = now
	if !equalJSON(cd.Cluster, stored.Cluster) {
		cd.Cluster.ChangeTime = now
	}
	if !equalJSON(cd.Proxy, stored.Proxy) {
		cd.Proxy.ChangeTime = now
	}
	for uid, k := range cd.Keepers {
		if !equalJSON(k, stored.Keepers[uid]) {
			k.ChangeTime = now
		}
	}
	for uid, db := range cd.DBs {
		if !equalJSON(db, stored.DBs[uid]) {
			db.ChangeTime = now
		}
	}
}

// equalJSON reports whether two values have the same stored form. For 0.17, null and an empty list differ.
func equalJSON[T any](a, b *T) bool {
	if reflect.DeepEqual(a, b) {
		return true // the usual case, and much cheaper to check
	}
	return bytes.Equal(mustMarshal(a), mustMarshal(b))
}

func mustMarshal(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("plan: encode cluster data: " + err.Error())
	}
	return b
}

package monitor

import (
	"slices"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// unverifiedTimeout is how long a standby that is no longer synchronous stays unverified after the
// last impostor was seen. Most WAL clients reconnect within seconds, and the standby would otherwise
// be added to the list and removed again each time.
const unverifiedTimeout = time.Minute

// syncTracker determines which standbys have every acknowledged commit (protocol.md K8).
//
// A standby is unverified from when an impostor (impostors.go) was seen until it has flushed a
// position that was read after the last impostor had gone. Everything that the impostors have confirmed precedes that
// position.
type syncTracker struct {
	// required is a position of the primary that was read after list had taken effect and generation was recorded, or
	// 0. A standby that has flushed it has every commit that was acknowledged without it.
	required   wal.LSN
	list       conf.SyncList
	generation int64

	unverified []string // sorted; replaced, never modified

	hadImpostor  bool      // the previous sample had an impostor that could confirm commits
	lastImpostor mono.Time // when any impostor was last seen
}

// observe updates the tracker with an observation, and returns the standbys that it proves to be in sync.
// list.Active must be true only if the list was in force throughout the sample.
func (t *syncTracker) observe(r postgresql.Observation, list conf.SyncList) (inSync []string) {
	if !r.Primary {
		return nil
	}

	confirming := conf.ConfirmingImpostors(r)
	for _, row := range confirming {
		if uid, _ := conf.DBUID(row.ApplicationName); !slices.Contains(t.unverified, uid) {
			t.unverified = append(slices.Clone(t.unverified), uid)
			slices.Sort(t.unverified)
		}
	}
	recentImpostor := t.hadImpostor || len(confirming) > 0
	t.hadImpostor = len(confirming) > 0
	if len(r.Impostors) > 0 {
		t.lastImpostor = r.At
	}

	if !list.Active || r.SyncNames != list.Names {
		return nil
	}
	// A new generation may ask again which standbys are in sync. What a standby has flushed earlier proves nothing,
	// because the standby's disk may have been restored since.
	if list != t.list || r.Generation != t.generation {
		t.list, t.generation = list, r.Generation
		t.required = 0
	}
	if recentImpostor {
		t.required = 0
		return nil
	}
	if t.required == 0 {
		t.required = r.Position
	}

	inSync = standbysInSync(r, t.required)
	listed, _ := conf.ParseSyncNames(t.list.Names)
	timedOut := r.At.Sub(t.lastImpostor) > unverifiedTimeout
	t.unverified = slices.DeleteFunc(slices.Clone(t.unverified), func(uid string) bool {
		return slices.Contains(inSync, uid) || (timedOut && !slices.Contains(listed, conf.ApplicationName(uid)))
	})
	return inSync
}

// standbysInSync returns the standbys for which commits wait now, and that have flushed required: all
// that was acknowledged before commits waited for them. sync_state alone doesn't show that a standby has those commits.
func standbysInSync(r postgresql.Observation, required wal.LSN) []string {
	inSync := []string{}
	for uid, row := range standbys(r) {
		isSynchronous := row.ApplicationName == conf.ApplicationName(uid) && row.SyncState == "sync"
		if isSynchronous && row.State == "streaming" && row.Flush >= required {
			inSync = append(inSync, uid)
		}
	}
	slices.Sort(inSync)
	return inSync
}

package monitor

import (
	"slices"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// unverifiedTimeout is how long a standby that is no longer synchronous stays unverified after the
// last impostor was seen. Most WAL clients reconnect within seconds, and the standby would otherwise
// be added to the list and removed again each time.
const unverifiedTimeout = time.Minute

// syncTracker determines which standbys have every acknowledged commit (doc/protocol.md K8).
//
// A standby is unverified from when an impostor (impostors.go) was seen until it has flushed a
// position that was read after the last impostor had gone. Whatever impostors have confirmed is below
// that position.
type syncTracker struct {
	list       conf.SyncList
	epoch      int      // incremented with every change of the list
	unverified []string // sorted; replaced, never modified

	hadImpostor  bool      // the previous sample had an impostor that could confirm commits
	lastImpostor mono.Time // when any impostor was last seen
}

// observe updates the tracker with a report, and returns the standbys that it proves to be in sync.
// epoch is the tracker's epoch from before the sample was taken.
func (t *syncTracker) observe(r Report, epoch int) (inSync []string) {
	if !r.isPrimary() {
		return nil
	}

	confirming := r.confirmingImpostors()
	for _, row := range confirming {
		if uid, _ := conf.DBUID(row.ApplicationName); !slices.Contains(t.unverified, uid) {
			t.unverified = append(slices.Clone(t.unverified), uid)
			slices.Sort(t.unverified)
		}
	}
	recentImpostor := t.hadImpostor || len(confirming) > 0
	t.hadImpostor = len(confirming) > 0
	if len(r.impostors) > 0 {
		t.lastImpostor = r.At
	}

	listIsActive := t.list.State == conf.ListActive && epoch == t.epoch && r.Sample.SyncNames == t.list.Names
	if !listIsActive {
		return nil
	}
	if recentImpostor {
		t.list.Required = 0
		return nil
	}
	if t.list.Required == 0 {
		t.list.Required = r.Sample.Position
	}

	inSync = standbysInSync(r, t.list.Required)
	listed, _ := conf.ParseSyncNames(t.list.Names)
	timedOut := r.At.Sub(t.lastImpostor) > unverifiedTimeout
	t.unverified = slices.DeleteFunc(slices.Clone(t.unverified), func(uid string) bool {
		return slices.Contains(inSync, uid) || (timedOut && !slices.Contains(listed, conf.ApplicationName(uid)))
	})
	return inSync
}

// standbysInSync returns the standbys for which commits wait now, and that have flushed required: all
// that was acknowledged before commits waited for them. sync_state alone doesn't imply the latter.
func standbysInSync(r Report, required wal.LSN) []string {
	inSync := []string{}
	for uid, row := range r.standbys() {
		isSynchronous := row.ApplicationName == conf.ApplicationName(uid) && row.SyncState == "sync"
		if isSynchronous && row.State == "streaming" && row.Flush >= required {
			inSync = append(inSync, uid)
		}
	}
	slices.Sort(inSync)
	return inSync
}

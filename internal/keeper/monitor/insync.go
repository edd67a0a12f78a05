package monitor

import (
	"slices"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// unverifiedTimeout is how long a standby that is no longer listed stays unverified after the last impostor was seen.
// Most WAL clients reconnect within seconds after their WAL sender was terminated. Without this delay, the standby
// would be added to the list and removed again each time.
const unverifiedTimeout = time.Minute

// syncTracker determines which standbys are in sync, which means that they have every acknowledged commit
// (protocol.md K8).
//
// Commits wait for a standby only from when it is listed. So the standby is in sync once it has flushed a position that
// the primary had after that: every commit that was acknowledged without the standby precedes that position.
//
// An impostor (impostors.go) can confirm commits in the standby's name. The standby is then unverified, and needs the
// same proof again, with a position that was read after the last impostor had gone.
//
// A primary whose WAL was deleted may send zeros in its place. A standby confirms them, and then stops streaming. It is
// unverified too, until its replay shows that the WAL was valid.
//
// If an operator overrides the list, commits may not wait for its standbys, which are then unverified as well.
type syncTracker struct {
	// required is the position that a listed standby must have flushed, or 0 if it has yet to be read. It is always from a
	// sample that was taken while list and generation were in force, and after the last impostor that could confirm
	// commits had gone.
	required   wal.LSN
	list       conf.SyncList
	generation int64
	// requiredReplay is the position that a listed standby must have replayed. It is 0 unless WAL has been missing.
	requiredReplay wal.LSN

	// unverified is Followers.Unverified. It is sorted, and is replaced but never modified.
	unverified []string
	// hadImpostor reports that the previous sample had an impostor that could confirm commits.
	hadImpostor bool
	// lastImpostor is when any impostor was last seen, even one that could not confirm commits.
	lastImpostor mono.Time
}

// observe updates the tracker with an observation, and returns the standbys that it proves to be in sync.
// list.Active must be true only if the list was in force throughout the sample.
func (t *syncTracker) observe(o postgresql.Observation, list conf.SyncList) (inSync []string) {
	if !o.Primary {
		return nil
	}
	recentImpostor := t.observeImpostors(o)
	t.observeDeletedWAL(o)

	if list.IsOverridden(o) {
		t.markListUnverified(list)
	}
	listIsInForce := list.Active && o.SyncNames == list.Names
	if !listIsInForce {
		return nil
	}

	// With a new generation, the sentinel may be asking again which standbys are in sync. The earlier proof doesn't answer
	// that, because a standby's disk may have been restored since.
	if list != t.list || o.Generation != t.generation {
		t.list = list
		t.generation = o.Generation
		t.required = 0
	}
	if recentImpostor {
		t.required = 0
		return nil
	}
	if t.required == 0 {
		t.required = o.Position
	}

	inSync = t.standbysInSync(o)
	t.pruneUnverified(inSync, o.At)
	return inSync
}

// observeImpostors marks the standbys as unverified in whose name an impostor can confirm commits. It reports whether
// this sample or the previous one has such an impostor. The previous one counts, because its impostor may have left
// only after the position of this sample was read.
func (t *syncTracker) observeImpostors(o postgresql.Observation) (recent bool) {
	confirming := conf.ConfirmingImpostors(o)
	for _, row := range confirming {
		uid, _ := conf.DBUID(row.ApplicationName)
		t.markUnverified(uid)
	}
	if len(o.Impostors) > 0 {
		t.lastImpostor = o.At
	}

	recent = t.hadImpostor || len(confirming) > 0
	t.hadImpostor = len(confirming) > 0
	return recent
}

// observeDeletedWAL marks the listed standbys as unverified that don't stream from a primary whose WAL is missing.
func (t *syncTracker) observeDeletedWAL(o postgresql.Observation) {
	t.requiredReplay = min(t.requiredReplay, o.Position) // the primary's data may have been replaced since
	if o.DeletedWAL == "" {
		return
	}
	names, _ := conf.ParseSyncNames(o.SyncNames) // PostgreSQL has accepted it
	for _, name := range names {
		streams := slices.ContainsFunc(o.Standbys, func(row postgresql.ReplicationRow) bool {
			return row.ApplicationName == name && row.State == "streaming"
		})
		if uid, ours := conf.DBUID(name); ours && !streams {
			t.markUnverified(uid)
			t.requiredReplay = o.Position
		}
	}
}

func (t *syncTracker) markListUnverified(list conf.SyncList) {
	t.required = 0
	names, _ := conf.ParseSyncNames(list.Names) // the keeper has written it
	for _, name := range names {
		if uid, ours := conf.DBUID(name); ours {
			t.markUnverified(uid)
		}
	}
}

func (t *syncTracker) markUnverified(uid string) {
	if !slices.Contains(t.unverified, uid) {
		t.unverified = append(slices.Clone(t.unverified), uid)
		slices.Sort(t.unverified)
	}
}

// pruneUnverified removes the standbys that are in sync again. A standby that is not listed can't prove that, so it is
// removed after unverifiedTimeout.
func (t *syncTracker) pruneUnverified(inSync []string, now mono.Time) {
	names, _ := conf.ParseSyncNames(t.list.Names)
	timedOut := now.Sub(t.lastImpostor) > unverifiedTimeout
	t.unverified = slices.DeleteFunc(slices.Clone(t.unverified), func(uid string) bool {
		isListed := slices.Contains(names, conf.ApplicationName(uid))
		return slices.Contains(inSync, uid) || (timedOut && !isListed)
	})
}

// standbysInSync returns the standbys for which commits wait now, and that have reached the required positions.
// PostgreSQL's sync_state shows only the first condition, so the standby could still lack earlier commits.
func (t *syncTracker) standbysInSync(o postgresql.Observation) []string {
	inSync := []string{}
	for uid, row := range standbys(o) {
		isSynchronous := row.ApplicationName == conf.ApplicationName(uid) && row.SyncState == "sync"
		if isSynchronous && row.State == "streaming" && row.Flush >= t.required && row.Replay >= t.requiredReplay {
			inSync = append(inSync, uid)
		}
	}
	slices.Sort(inSync)
	return inSync
}

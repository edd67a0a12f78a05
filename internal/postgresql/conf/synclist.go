package conf

import (
	"slices"
	"strings"

	"stolon/internal/postgresql"
)

// SyncList is the list of synchronous standbys on a primary. Names is valid only if Active reports that the list is
// known to be in effect.
type SyncList struct {
	Active bool
	Names  string // synchronous_standby_names
	// Epoch increases whenever a list takes effect, so that two periods with the same names differ.
	Epoch int
}

// SyncListState says whether a list of synchronous standbys is in effect.
//
//	reloaded while the instance accepted no connections  -> ListUnknown
//	reloaded while another list was in effect            -> ListNotEmpty or ListUnknown
//	shown by a new connection                            -> ListActive
type SyncListState int

// The states of a list.
const (
	// ListUnknown means that any list may be in effect, including an empty one.
	ListUnknown SyncListState = iota
	// ListNotEmpty means that this list or the previous one is in effect, and that neither is empty.
	ListNotEmpty
	// ListActive means that every new connection uses the list (protocol.md K29).
	ListActive
)

// SyncNames returns synchronous_standby_names for the mode (protocol.md K5).
//
// A standby of a synchronous cluster has a placeholder that no standby can confirm, so that it acknowledges no commit
// in its first moments as a primary. A primary keeps a placeholder for each standby that may still be on an earlier
// timeline. If that timeline continued past the fork, PostgreSQL would take the standby's position on it for a
// confirmation of the WAL that the primary writes at the same position (ProcessStandbyReplyMessage in walsender.c).
func (r Renderer) SyncNames(mode Mode) string {
	spec := r.DB.Spec
	if mode != Primary {
		if r.settings().Synchronous() {
			return FakeStandby
		}
		return ""
	}
	if !spec.SynchronousReplication {
		return ""
	}

	var joined []string
	others := slices.Clone(spec.ExternalSynchronousStandbys)
	for _, uid := range spec.SynchronousStandbys {
		if r.hasJoined(uid) {
			joined = append(joined, uid)
		} else {
			others = append(others, FakeStandby)
		}
	}

	if len(joined) == 0 && len(spec.SynchronousStandbys) > 0 {
		return FakeStandby // in effect since before the promotion
	}
	return SyncNames(joined, others)
}

// hasJoined reports whether the standby is known to have replayed a record of this primary's timeline, and so to have
// its WAL from the fork on. The evidence is either the standby's WAL sender or the timeline that the standby's keeper
// reports. A keeper that runs 0.17 also reports the replayed timeline.
func (r Renderer) hasJoined(uid string) bool {
	if r.Timeline <= 1 || slices.Contains(r.Instance.Joined, uid) {
		return true
	}
	if standby := r.Data.DBs[uid]; standby != nil && standby.Status.TimelineID >= r.Timeline {
		return true
	}

	// A standby that is in the applied list had joined when it was added. Since then the standby may have fallen
	// behind, or its DB may have been removed.
	if r.Applied == nil {
		return false
	}
	isSeparator := func(c rune) bool { return strings.ContainsRune("(), ", c) }
	listed := strings.FieldsFunc(r.Applied.Parameters[SyncStandbyNames], isSeparator)
	return slices.Contains(listed, ApplicationName(uid))
}

// ConfirmingImpostors returns the impostors whose names are in synchronous_standby_names. The others
// are harmless.
func ConfirmingImpostors(o postgresql.Observation) []postgresql.ReplicationRow {
	listed, _ := ParseSyncNames(o.SyncNames)
	return slices.DeleteFunc(slices.Clone(o.Impostors), func(row postgresql.ReplicationRow) bool {
		return !slices.Contains(listed, row.ApplicationName)
	})
}

// IsOverridden reports whether a primary has another list than l, although l was put into force before the observation.
// Somebody has then changed a configuration file, or has used ALTER SYSTEM (protocol.md K8).
func (l SyncList) IsOverridden(o postgresql.Observation) bool {
	return l.Active && o.Queried && o.Primary && o.SyncNames != l.Names
}

package reconcile

import (
	"maps"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// SyncList is the list of synchronous standbys that an instance was given, and whether
// commits wait for them.
type SyncList struct {
	State SyncListState
	Names string // synchronous_standby_names
	// Required is the primary's position read after the list came into force: a standby that
	// has flushed it holds all that was acknowledged without it. 0: it was not read yet.
	Required wal.LSN
}

// SyncListState is what is known of a SyncList.
//
//	given while it took no connections     -> ListUnknown
//	given while another list was in force  -> ListNotEmpty or ListUnknown
//	seen by a new connection               -> ListInForce
type SyncListState int

const (
	ListUnknown  SyncListState = iota // this one or another may be in force, also an empty one
	ListNotEmpty                      // this one or the one before, neither of which is empty
	ListInForce                       // every new connection has it (doc/protocol.md K6)
)

// Applied is the configuration that the instance was given last.
type Applied struct {
	conf.Config
	ListState SyncListState // of the list of synchronous standbys in it
}

// SyncList returns the list of synchronous standbys.
func (a *Applied) SyncList() SyncList {
	return SyncList{State: a.ListState, Names: a.Parameters[syncNames]}
}

// HasList reports whether this list of synchronous standbys is known to be in force. A
// nil Applied stands for an unknown configuration.
func (a *Applied) HasList(names string) bool {
	return a != nil && a.ListState == ListInForce && a.Parameters[syncNames] == names
}

// WhileChanging returns a as it is until the list asked for has been seen in force.
func (a Applied) WhileChanging(asked string) Applied {
	if a.mayHaveNoList() || asked == "" {
		a.ListState = ListUnknown
	} else {
		a.ListState = ListNotEmpty
	}
	return a
}

func (a Applied) mayHaveNoList() bool {
	return a.ListState == ListUnknown || a.ListState == ListInForce && a.Parameters[syncNames] == ""
}

// known returns the configuration without a list that may not be in force.
func (a Applied) known() conf.Config {
	if a.ListState == ListInForce {
		return a.Config
	}
	config := a.Config
	config.Parameters = maps.Clone(config.Parameters)
	delete(config.Parameters, syncNames)
	return config
}

// primarySyncNames returns the list that the db runs with as a primary. A placeholder
// stands for each standby that may still be on an earlier timeline: if that went on where
// the db left it, PostgreSQL takes the standby's position there for a confirmation of what
// the db writes in the same place (doc/protocol.md K5).
func (in Input) primarySyncNames(db *cluster.DB) string {
	if !db.Spec.SynchronousReplication {
		return ""
	}
	others := slices.Clone(db.Spec.ExternalSynchronousStandbys)
	var joined []string
	for _, uid := range db.Spec.SynchronousStandbys {
		if in.hasJoined(uid) {
			joined = append(joined, uid)
		} else {
			others = append(others, conf.FakeStandby)
		}
	}
	if len(joined) == 0 && len(db.Spec.SynchronousStandbys) > 0 {
		return conf.FakeStandby // which is in force since before the promotion
	}
	return conf.SyncNames(joined, others)
}

// hasJoined reports whether the standby is known to have come to the timeline of the
// primary here.
func (in Input) hasJoined(uid string) bool {
	timeline := max(in.Seen.Timeline, in.Own.Created)
	if timeline <= 1 || slices.Contains(in.Seen.Joined, uid) {
		return true
	}
	if standby := in.Data.DBs[uid]; standby != nil {
		return standby.Status.TimelineID >= timeline
	}
	return in.wasListed(uid) // it was removed, and another list is about to be asked for
}

// wasListed reports whether the last list that the instance was given has the standby. A
// primary is given no other standbys than those that have come to its timeline.
func (in Input) wasListed(uid string) bool {
	a := in.Own.Applied
	if a == nil {
		return false
	}
	names := strings.FieldsFunc(a.Parameters[syncNames], func(r rune) bool { return strings.ContainsRune("(), ", r) })
	return slices.Contains(names, conf.ApplicationName(uid))
}

// needsCheckpoint reports whether the list of synchronous standbys goes from empty to
// non-empty: only after a checkpoint has every backend seen that it has to wait
// (doc/protocol.md K6).
func (in Input) needsCheckpoint(want conf.Config) bool {
	return want.Parameters[syncNames] != "" && (in.Own.Applied == nil || in.Own.Applied.mayHaveNoList())
}

// standbysCaughtUp reports whether every listed standby has all that was written before
// the start.
func (in Input) standbysCaughtUp(db *cluster.DB) bool {
	if !db.Spec.SynchronousReplication {
		return true
	}
	return len(in.outOfSync(db)) == 0
}

// outOfSync returns the synchronous standbys that aren't in sync, with their keepers.
func (in Input) outOfSync(db *cluster.DB) []string {
	var out []string
	for _, uid := range db.Spec.SynchronousStandbys {
		if slices.Contains(in.Seen.InSync, uid) {
			continue
		}
		if standby := in.Data.DBs[uid]; standby != nil {
			uid += " of " + standby.Spec.KeeperUID
		}
		out = append(out, uid)
	}
	return out
}

package suspicion

import (
	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// A Record is a stored suspicion.
type Record struct {
	cluster.Suspicion
	Revision int64
}

// sighting is the latest suspicion that was seen of one keeper.
type sighting struct {
	Record
	// firstSeenAt is when the first of its consecutive counts was seen.
	firstSeenAt mono.Time
	// gone reports that it has been deleted.
	gone bool
	// deleting reports that a Deletion of this revision is in progress.
	deleting bool
}

// Knowledge is what a keeper can hold against a suspicion.
type Knowledge struct {
	KeeperUID string
	Data      *cluster.ClusterData // nil if there is none
	// HeardAt is Evidence.HeardAt for the master of Data.
	HeardAt mono.Time
}

// A Refuter decides which suspicions of other keepers to delete (protocol.md D3). The zero value is ready for
// use.
type Refuter struct {
	seen    map[string]sighting // by the writer's UID
	retryAt mono.Time
}

// A Deletion lists the keepers whose suspicions to delete.
type Deletion struct {
	Keepers []string

	revisions map[string]int64 // by the writer's UID
}

// Observe records all stored suspicions, and reports whether there is a new one.
func (r *Refuter) Observe(now mono.Time, records map[string]Record) (added bool) {
	if r.seen == nil {
		r.seen = map[string]sighting{}
	}
	for uid, s := range r.seen {
		if _, stored := records[uid]; !stored {
			s.gone = true
			r.seen[uid] = s
		}
	}

	for uid, record := range records {
		previous, known := r.seen[uid]
		stands := known && !previous.gone
		if stands && record == previous.Record {
			continue
		}
		next := sighting{Record: record, firstSeenAt: now}
		if stands && record.Count > previous.Count {
			next.firstSeenAt = previous.firstSeenAt
		}
		r.seen[uid] = next
		added = true
	}
	return added
}

// Next returns the Deletion to make now, if any, and when to call it again. Finish must follow each Deletion.
// Deletions may overlap: in a slow store, a suspicion could be confirmed while its refutation waits for another one.
func (r *Refuter) Next(now mono.Time, k Knowledge) (Deletion, mono.Time) {
	if k.Data == nil {
		return Deletion{}, Never
	}
	if now < r.retryAt {
		return Deletion{}, r.retryAt
	}

	d := Deletion{revisions: map[string]int64{}}
	for _, uid := range cluster.SortedKeys(r.seen) {
		if s := r.seen[uid]; !s.gone && !s.deleting && k.refutes(uid, s) {
			d.Keepers = append(d.Keepers, uid)
			d.revisions[uid] = s.Revision
			s.deleting = true
			r.seen[uid] = s
		}
	}
	return d, Never
}

// refutes reports whether the keeper knows that a suspicion is wrong or has no writer any more.
func (k Knowledge) refutes(writer string, s sighting) bool {
	own := k.Data.DBOf(k.KeeperUID)
	switch {
	case own == nil || writer == k.KeeperUID:
		return false
	case s.DB == own.UID: // even if the keeper doesn't know of its election yet
		return true
	case own == k.Data.Master():
		return k.Data.DBOf(writer) == nil
	default:
		return s.DB == k.Data.Cluster.Status.Master && k.HeardAt >= s.firstSeenAt
	}
}

// Finish records the end of a Deletion that Next has returned.
func (r *Refuter) Finish(now mono.Time, d Deletion, deleted bool) {
	if !deleted {
		r.retryAt = now.Add(retryInterval)
	}
	for uid, revision := range d.revisions {
		if s := r.seen[uid]; s.Revision == revision {
			s.deleting = false
			s.gone = s.gone || deleted
			r.seen[uid] = s
		}
	}
}

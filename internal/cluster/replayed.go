package cluster

import "stolon/internal/postgresql/wal"

// ExtReplayed is the name below ext/ of the ReplayedRecord.
const ExtReplayed = "replayed"

// ReplayedRecord is how far each DB had come, as the sentinels saw it: what a
// new leader, and a keeper whose disk was restored, can't know by themselves.
type ReplayedRecord struct {
	ClusterUID string `json:"clusterUID"`
	// Master is the DB by whose word, or of whose WAL, the Attested positions are.
	// It is empty in a record that was written before there was this field.
	Master string              `json:"master,omitempty"`
	DBs    map[string]Replayed `json:"dbs"` // by DB UID
}

// ValidUnder returns how far each DB had come as far as it holds while master is the
// master. A sentinel of 0.17 may have elected it and left the record alone: what the
// one before attested may lie past the point where the new master's WAL begins.
func (r ReplayedRecord) ValidUnder(master string) map[string]Replayed {
	some := map[string]Replayed{}
	for uid, db := range r.DBs {
		if r.Master != "" && r.Master != master {
			db.Attested = 0
		}
		some[uid] = db
	}
	return some
}

// Replayed is how far one DB had come.
type Replayed struct {
	// Position is the highest replay position that its keeper reported, or since
	// the DB lost WAL.
	Position wal.LSN `json:"position"`
	// Attested is up to where it has flushed WAL by the word of others: of the
	// present master, and of its standbys for the master itself. It may lie inside
	// of a record.
	Attested wal.LSN `json:"attested,omitempty"`
	// LostFrom is the position from which it went back, as long as it was not
	// seen in sync since; 0 for a DB that did not.
	LostFrom wal.LSN `json:"lostFrom,omitempty"`
	// Losses counts how often it went back.
	Losses int `json:"losses,omitempty"`
}

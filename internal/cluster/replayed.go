package cluster

import "stolon/internal/postgresql/wal"

// ReplayedRecord holds the highest WAL positions that the sentinels observed for each DB. A new
// leader, or a keeper whose disk was restored from a snapshot, has no other source for them.
type ReplayedRecord struct {
	ClusterUID string `json:"clusterUID"`
	// Master is the DB to whose WAL the Attested positions refer.
	Master string              `json:"master,omitempty"`
	DBs    map[string]Replayed `json:"dbs"` // by DB UID
}

// ValidUnder returns the positions that remain valid under the given master. A sentinel of 0.17 may
// have elected it without updating the record, and what the previous master attested may lie beyond
// the new timeline's switch point.
func (r ReplayedRecord) ValidUnder(master string) map[string]Replayed {
	valid := map[string]Replayed{}
	for uid, db := range r.DBs {
		if r.Master != "" && r.Master != master {
			db.Attested = 0
		}
		valid[uid] = db
	}
	return valid
}

// Replayed holds the highest observed WAL positions of one DB.
type Replayed struct {
	// Position is the highest replay position that the DB's keeper has reported. It is reset when the DB loses WAL.
	Position wal.LSN `json:"position"`
	// Attested is the flush position that other instances report for the DB: the current master for a standby, and the
	// standbys for the master. The position may lie inside a record.
	Attested wal.LSN `json:"attested,omitempty"`
	// LostFrom is the position that the DB had before it lost WAL, until the DB is observed in sync again; otherwise 0.
	LostFrom wal.LSN `json:"lostFrom,omitempty"`
	// Losses counts how often the DB has lost WAL.
	Losses int `json:"losses,omitempty"`
	// RanAfterReset reports that the DB's keeper has last reported ResetAndRun.
	RanAfterReset bool `json:"ranAfterReset,omitempty"`
}

package cluster

import "time"

// ConfirmedCount is the Count of a suspicion that nobody has refuted in time.
const ConfirmedCount = 3

// A SuspicionCause is what a keeper has observed of the master.
type SuspicionCause string

// Causes of a suspicion.
const (
	// CauseExited means that the master's host refuses connections to PostgreSQL, and has closed that to its keeper.
	CauseExited SuspicionCause = "exited"
	// CauseRefused means that the master's address refuses connections to PostgreSQL, or that another server has it.
	CauseRefused SuspicionCause = "refused"
	// CauseSilent means that the master's PostgreSQL doesn't answer.
	CauseSilent SuspicionCause = "silent"
)

// A Suspicion is a keeper's record that it can't reach the master's PostgreSQL (protocol.md D2). A process that
// knows that the master is alive refutes it by deleting it.
type Suspicion struct {
	ClusterUID string `json:"clusterUID"`
	// DB and Generation identify the master. An election increases the generation, so a record doesn't apply to a DB
	// that was replaced and elected again.
	DB         string `json:"db"`
	Generation int64  `json:"generation"`
	// BootUUID identifies the keeper process that wrote the record. A later process of that keeper would not withdraw the
	// record, so the record counts only while its writer runs.
	BootUUID string `json:"bootUUID"`
	// MasterBootUUID, unless "", identifies the process of the master's keeper. The record doesn't count against a later
	// process, which has had no time to refute it.
	MasterBootUUID string `json:"masterBootUUID,omitempty"`
	// Count is the number of consecutive writes without a refutation, from 1 to ConfirmedCount.
	Count int            `json:"count"`
	Cause SuspicionCause `json:"cause"`
	// Lost is for how long the writer had seen no sign of life from the master.
	Lost time.Duration `json:"lost,omitempty"` // nanoseconds in JSON
}

// Concerns reports whether s is about the current generation of the master of cd, which may be nil.
func (s Suspicion) Concerns(cd *ClusterData) bool {
	if !cd.HasSpec() || cd.Cluster.UID != s.ClusterUID {
		return false
	}
	master := cd.Master()
	return master != nil && master.UID == s.DB && master.Generation == s.Generation
}

// ConfirmedSuspicion returns a suspicion by which the master has failed, and the UID of the keeper that wrote it
// (protocol.md D4). ok is false if there is none. It doesn't consider planned downtimes or a pause.
func (v View) ConfirmedSuspicion() (s Suspicion, keeperUID string, ok bool) {
	for _, uid := range SortedKeys(v.Suspicions) {
		s := v.Suspicions[uid]
		if s.Count < ConfirmedCount || !s.Concerns(v.Data) {
			continue
		}
		if writer, running := v.Keepers[uid]; running && writer.BootUUID == s.BootUUID && v.countsAgainstMaster(s) {
			return s, uid, true
		}
	}
	return Suspicion{}, "", false
}

// countsAgainstMaster reports whether the master's keeper would have refuted s if it were alive. s must concern the
// master. If the info of the master's keeper has expired, the writer of s has checked that keeper's protocol number.
func (v View) countsAgainstMaster(s Suspicion) bool {
	master := v.Data.Master()
	if master.Spec == nil || !v.Data.Cluster.Spec.Settings().FastFailover {
		return false
	}
	info, published := v.Keepers[master.Spec.KeeperUID]
	sameProcess := s.MasterBootUUID == "" || s.MasterBootUUID == info.BootUUID
	return !published || (sameProcess && info.Protocol.IsExtended())
}

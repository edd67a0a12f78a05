package routing

import (
	"cmp"
	"net"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// Standby is a standby that may have sessions of the read-only port.
type Standby struct {
	Keeper   string // its UID
	Address  string // host:port as advertised
	Zone     string
	Lag      uint64  // bytes of the master's WAL that it has not replayed
	Replayed wal.LSN // the end of the WAL that it has replayed
	// GetsNewClients reports that the standby streams from the master, is healthy, and lags by no more than the limit.
	// Otherwise it only keeps its sessions, so that they outlast a bulk load or a change of master.
	GetsNewClients bool
	// ServesPart reports that the standby can't serve all databases or statements that the master serves.
	ServesPart bool
	// UnusableSince is the time since which the standby has not been reported as healthy, or has lagged too much while
	// it can't catch up. FirstReport is the InfoUID of its keeper at that time. Both are zero otherwise.
	UnusableSince mono.Time
	FirstReport   string
}

// Standbys returns the healthy standbys that lag by at most maxLag bytes, sorted by the UIDs of their DBs. A standby of
// the previous result stays until a later report shows that it has been unusable for failInterval, or the sentinel says
// that it has failed. Lag doesn't make such a standby unusable while it may catch up (mayCatchUp).
// A standby that would give wrong results is never usable. Any other that is unsound gets no new clients while a sound
// one does, nor if all logins fail there.
//
// cd may be nil. keepers are the keepers' infos by UID.
func Standbys(
	cd *cluster.ClusterData, keepers map[string]cluster.KeeperInfo, maxLag uint64, previous []Standby, now mono.Time,
) []Standby {
	if cd == nil || cd.Master() == nil {
		return nil
	}
	master := cd.Master()
	masterState := stateOf(master, keepers)

	var standbys []Standby
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		db := cd.DBs[uid]
		isStandby := db != master && db.Spec.Role == cluster.RoleStandby
		state := stateOf(db, keepers)
		servesReaders := cd.Cluster.Spec.Keepers[db.Spec.KeeperUID].ServesReaders()
		if !isStandby || !servesReaders || !db.Status.Healthy || state.Primary {
			continue
		}

		info := keepers[db.Spec.KeeperUID]
		severity := db.Soundness(master, keepers).Severity()
		if severity == cluster.GivesWrongResults {
			continue
		}
		replayed := masterState.ReplayPositionOf(uid, state.ReplayPos)
		if !info.Protocol.IsExtended() { // a keeper of 0.17 reports no replay position
			replayed = state.XLogPos
		}
		end := max(master.Status.XLogPos, masterState.XLogPos) // the master's keeper may have no heartbeat
		standby := Standby{
			Keeper:         db.Spec.KeeperUID,
			Address:        net.JoinHostPort(db.Status.ListenAddress, db.Status.Port),
			Zone:           info.Zone,
			Lag:            wal.Lag(replayed, end),
			Replayed:       replayed,
			GetsNewClients: info.PresumesStreaming(db) && db.Follows(master.UID) && !masterState.GetsNoConfirmations(uid),
			ServesPart:     severity == cluster.ServesPart,
		}
		if awaitsCheck(info) || severity == cluster.ServesNobody {
			standby.GetsNewClients = false
		}
		isHealthy := state.Healthy && !state.LoginsBlocked
		if isHealthy && standby.Lag <= maxLag {
			standbys = append(standbys, standby)
			continue
		}

		// The standby gets no new clients. What remains to decide is whether it keeps those that it has.
		i := slices.IndexFunc(previous, func(s Standby) bool { return s.Keeper == standby.Keeper })
		if i < 0 {
			continue
		}
		standby.GetsNewClients = false
		receivesWAL := info.PresumesStreaming(db) && !masterState.LacksSenderFor(uid)
		if isHealthy && (replayed > previous[i].Replayed || mayCatchUp(state, receivesWAL)) {
			standbys = append(standbys, standby)
			continue
		}

		standby.UnusableSince = cmp.Or(previous[i].UnusableSince, now)
		standby.FirstReport = cmp.Or(previous[i].FirstReport, info.InfoUID)
		overdue := now.Sub(standby.UnusableSince) >= cd.Cluster.Spec.Settings().FailInterval.Duration
		if !overdue || info.InfoUID == standby.FirstReport {
			standbys = append(standbys, standby)
		}
	}
	return preferSound(standbys)
}

// preferSound gives new clients only to the sound standbys, if any of them gets some. It modifies its argument.
func preferSound(standbys []Standby) []Standby {
	if slices.ContainsFunc(standbys, func(s Standby) bool { return s.GetsNewClients && !s.ServesPart }) {
		for i, s := range standbys {
			standbys[i].GetsNewClients = s.GetsNewClients && !s.ServesPart
		}
	}
	return standbys
}

// awaitsCheck reports whether a keeper has yet to check its environment. It does so within a second of its start, which
// may follow an upgrade of the operating system.
func awaitsCheck(info cluster.KeeperInfo) bool {
	return info.Environment != nil && info.Environment.Checked == nil
}

// mayCatchUp reports whether a lagging standby whose replay has not advanced can be expected to continue by itself.
// A healthy replay can stand still for a minute: it waits for the disk, for a query, or for another process that waits
// for one of those, as at DROP DATABASE. So a replay that hangs is left to the operator, whom status informs.
func mayCatchUp(state cluster.PostgresState, receivesWAL bool) bool {
	switch state.Stages.Get(cluster.StageReplay).Cause {
	case cluster.ReplayPaused:
		return false
	case cluster.WaitsForDisk, cluster.ReplayConflict:
		return true // PostgreSQL connects to the master only after it has replayed the WAL that it has
	default:
		return receivesWAL
	}
}

// stateOf returns what the DB's keeper reports about it. It is zero if there is no such report.
func stateOf(db *cluster.DB, keepers map[string]cluster.KeeperInfo) cluster.PostgresState {
	state := keepers[db.Spec.KeeperUID].ReportAbout(db)
	if state == nil {
		return cluster.PostgresState{}
	}
	return *state
}

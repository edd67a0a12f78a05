package sim

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"time"

	"stolon/internal/cluster"
	sentinelplan "stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// A write is one of cluster data by a sentinel.
type write struct {
	*shown
	at       time.Time
	old, new *cluster.ClusterData
	set      cluster.Settings
	ext      map[string]bool // the names below ext/ that it writes, false for those that it deletes
}

// hands reports whether the write is a step of a switchover.
func (w *write) hands() bool { return w.view.Switchover != nil || w.ext[cluster.ExtSwitchover] }

// writeRules are what a write may not do. Each returns what is wrong, "" for nothing.
var writeRules = []func(*write) string{
	wrongHealth, wrongGeneration, needlessCut, wrongRoute, earlyElection, wrongWinner, wrongList, needlessRemoval, wrongRecord,
}

// wrongHealth tells what counts as failed before it was silent, or reported in bad health, for
// failInterval, unless its death is confirmed or it can't start (doc/protocol.md S3, S7, S13);
// or counts as well again before it says so, unless its death is refuted.
func wrongHealth(w *write) string {
	for _, uid := range cluster.SortedKeys(w.old.Keepers) {
		k, was := w.new.Keepers[uid], w.old.Keepers[uid]
		if k != nil && !k.Status.Healthy && !was.Status.Healthy && k.Status.LastHeartbeat.Before(was.Status.LastHeartbeat) {
			return fmt.Sprintf("it is forgotten when %s was last heard of", uid)
		}
		if k == nil || k.Status.Healthy || !was.Status.Healthy || k.Status.Ended == cluster.Died {
			continue
		}
		if silent := w.at.Sub(latest(w.reported[uid], w.resumed)); silent < w.set.FailInterval.Duration {
			return fmt.Sprintf("%s counts as failed %s after its last report, or after the store took no writes", uid, silent)
		}
	}
	for _, uid := range cluster.SortedKeys(w.old.DBs) {
		db, was := w.new.DBs[uid], w.old.DBs[uid]
		if db == nil || db.Status.Healthy == was.Status.Healthy {
			continue
		}
		k, info, rep := w.new.Keepers[db.Spec.KeeperUID], w.view.Keepers[db.Spec.KeeperUID], w.report(db)
		if db.Status.Healthy {
			if rep != nil && !rep.Healthy && was.Status.CurrentGeneration > 0 && w.at.Sub(w.failed[k.UID]) > w.set.FailInterval.Duration && w.view.Pause == nil {
				return fmt.Sprintf("db %s counts as well again, which is reported in bad health", uid)
			}
			continue
		}
		if !k.Status.Healthy || k.Status.ForceFail || w.old.Keepers[k.UID].Status.ForceFail || len(info.DegradedDisks) > 0 ||
			rep != nil && !rep.Healthy && rep.StartFailures >= cluster.MaxStartFailures {
			continue
		}
		if bad := w.at.Sub(latest(w.well[uid], w.resumed)); bad < w.set.FailInterval.Duration {
			return fmt.Sprintf("db %s counts as failed %s after it was reported in health, or after the store took no writes", uid, bad)
		}
	}
	return ""
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// wrongGeneration tells of a db whose generation doesn't move with what it shall be. That of a
// master moves, too, when it is elected or has to prove anew who is in sync.
func wrongGeneration(w *write) string {
	for _, uid := range cluster.SortedKeys(w.new.DBs) {
		db, was := w.new.DBs[uid], w.old.DBs[uid]
		if was == nil {
			continue
		}
		same := reflect.DeepEqual(db.Spec, was.Spec) || bytes.Equal(store.Encode(db.Spec), store.Encode(was.Spec))
		if !same && db.Generation <= was.Generation {
			return fmt.Sprintf("db %s is told to be something else under the generation %d of before", uid, db.Generation)
		}
		rep := w.report(was)
		if same && db.Generation != was.Generation && uid != w.new.Cluster.Status.Master && (rep == nil || rep.Generation <= was.Generation) {
			return fmt.Sprintf("db %s got another generation for nothing", uid)
		}
	}
	return ""
}

// needlessCut tells of clients that are cut off from a master that needn't be replaced.
func needlessCut(w *write) string {
	route, was := w.new.Proxy.Spec.MasterDBUID, w.old.Proxy.Spec.MasterDBUID
	master := w.new.Master()
	if was == route || was != w.old.Cluster.Status.Master || !master.Status.Healthy || w.hands() || master.Status.CurrentGeneration != master.Generation ||
		w.new.Keepers[master.Spec.KeeperUID].Status.ForceFail || w.view.Replayed.DBs[master.UID].LostFrom != 0 || w.ext[cluster.ExtReplayed] {
		return ""
	}
	return fmt.Sprintf("clients are cut off from %s, which is well", master.UID)
}

// wrongRoute tells of clients that are led to a master before it runs with what its
// generation asks for (doc/protocol.md S12).
func wrongRoute(w *write) string {
	route, master := w.new.Proxy.Spec.MasterDBUID, w.new.Master()
	if route == "" || route == w.old.Proxy.Spec.MasterDBUID {
		return ""
	}
	rep := w.report(master)
	if rep == nil || !rep.Healthy || rep.Generation != w.old.DBs[route].Generation || w.isOurs(master) && rep.Primary != (master.Spec.Role == cluster.RoleMaster) {
		return fmt.Sprintf("clients are led to %s, which does not serve yet", route)
	}
	return ""
}

// earlyElection tells of a proxy that may still lead to the former master. One that has not said
// that it has cut may lead to the former one until its promise is over (doc/protocol.md S4).
func earlyElection(w *write) string {
	if w.old.Cluster.Status.Master == w.new.Cluster.Status.Master || w.hands() {
		return ""
	}
	for _, uid := range cluster.SortedKeys(w.promises) {
		p := w.promises[uid]
		if rest := p.until.Sub(w.at); p.by != nil && !p.by.dead() && p.generation != w.new.Proxy.Generation && rest > 0 {
			return fmt.Sprintf("%s is elected, and %s may lead clients to the former master for another %s", w.new.Cluster.Status.Master, p.by.id, rest)
		}
	}
	return ""
}

// finalWait is how long an election waits for standbys that still receive (doc/protocol.md S9).
const finalWait = 300 * time.Millisecond

// wrongWinner tells why another db was to be elected: it has to have all that clients know of
// and, of those that could be elected, the most WAL (doc/protocol.md S9 and S17). What a switchover elects is known beforehand.
func wrongWinner(w *write) string {
	m, winner := w.old.Master(), w.new.Master()
	if m.UID == winner.UID || w.hands() {
		return ""
	}
	sync := m.Spec.SynchronousReplication
	inSync := cluster.Intersect(m.Spec.SynchronousStandbys, m.Status.SynchronousStandbys)
	record := w.view.Election
	followed := record != nil && record.DB == m.UID // what the master had received before may decide (S11)
	if sync && !slices.Contains(inSync, winner.UID) && !followed {
		return fmt.Sprintf("%s is elected, and only %v are in sync", winner.UID, inSync)
	}
	rep := w.report(winner)
	if rep == nil {
		return "" // its lease has ended, and the sentinel remembers what it said
	}
	if !rep.Healthy || rep.Forked || rep.Generation != w.old.DBs[winner.UID].Generation || slices.Contains(w.view.Forked, winner.UID) {
		return fmt.Sprintf("%s is elected, which is not well", winner.UID)
	}
	if !w.isOurs(winner) || followed {
		return ""
	}
	if rep.ReceiverUp && w.at.Sub(w.cut) < finalWait {
		return fmt.Sprintf("%s is elected %s after the cut, and still receives", winner.UID, w.at.Sub(w.cut))
	}
	if lag := int64(m.Status.XLogPos) - int64(rep.XLogPos); !sync && rep.TimelineID == m.Status.TimelineID && lag > int64(w.set.MaxStandbyLag) {
		return fmt.Sprintf("%s is elected, which lags by %d", winner.UID, lag)
	}
	for _, uid := range cluster.SortedKeys(w.old.DBs) {
		db := w.old.DBs[uid]
		if uid == m.UID || uid == winner.UID || sync && !slices.Contains(inSync, uid) || !w.isSound(db, w.new) || !canBeMaster(w.new.Keepers[db.Spec.KeeperUID]) ||
			w.reported[db.Spec.KeeperUID].Before(latest(w.cut, w.steady)) {
			continue
		}
		other := w.report(db)
		if other.TimelineID != rep.TimelineID {
			continue
		}
		if other.XLogPos > rep.XLogPos {
			return fmt.Sprintf("%s is elected at %s, and %s is at %s", winner.UID, rep.XLogPos, uid, other.XLogPos)
		}
		p, q := w.view.Keepers[winner.Spec.KeeperUID].EffectivePriority(), w.view.Keepers[db.Spec.KeeperUID].EffectivePriority()
		if other.XLogPos == rep.XLogPos && len(w.view.Keepers[winner.Spec.KeeperUID].DegradedDisks) == 0 && p < q {
			return fmt.Sprintf("%s is elected, and %s has the same WAL and is preferred", winner.UID, uid)
		}
	}
	return ""
}

// wrongList tells what is wrong with the standbys that commits wait for, and with those of them
// that are known in sync (doc/protocol.md S8 and S10).
func wrongList(w *write) string {
	m, was := w.new.Master(), w.old.Master()
	if !m.Spec.SynchronousReplication {
		if m.UID != was.UID && w.set.Synchronous() {
			return fmt.Sprintf("%s is elected, and commits are to wait for nobody", m.UID)
		}
		return ""
	}
	list, known := m.Spec.SynchronousStandbys, m.Status.SynchronousStandbys
	if len(cluster.Intersect(list, known)) != len(known) {
		return fmt.Sprintf("%v are known in sync, and commits wait for %v", known, list)
	}
	if holds := len(m.Spec.ExternalSynchronousStandbys) > 0; !cluster.SameSet(list, was.Spec.SynchronousStandbys) && w.set.Synchronous() && holds != (len(list) < int(w.set.MinSynchronousStandbys)) {
		return fmt.Sprintf("commits wait for %v and %v, and for %d at least", list, m.Spec.ExternalSynchronousStandbys, w.set.MinSynchronousStandbys)
	}
	if m.UID != was.UID {
		if len(known) > 0 {
			return fmt.Sprintf("%v are known in sync with a master that was just elected", known)
		}
		for _, uid := range list {
			if db := w.new.DBs[uid]; !w.new.Keepers[db.Spec.KeeperUID].Status.Healthy || db.Status.XLogPos > m.Status.XLogPos || !canBeSynchronous(w.new.Keepers[db.Spec.KeeperUID]) {
				return fmt.Sprintf("commits are to wait for %s, which can't follow the new master", uid)
			}
		}
		return unlisted(w, m)
	}
	rep := w.report(was)
	for _, uid := range known {
		if !slices.Contains(was.Status.SynchronousStandbys, uid) && (rep == nil || rep.Generation != was.Generation || !slices.Contains(rep.SynchronousStandbys, uid)) {
			return fmt.Sprintf("%s counts as in sync, which the master has not said under generation %d", uid, was.Generation)
		}
	}
	if !was.Spec.SynchronousReplication || !w.set.Synchronous() {
		return ""
	}
	// Where a standby could take over one still can, and none leaves its place to nobody: one that
	// was in sync leaves it to one that is, and one that never was to one that streams, or that was
	// in sync and may be back in a moment, too.
	for _, uid := range was.Spec.SynchronousStandbys {
		db := w.new.DBs[uid]
		replaces := func(other string) bool { return w.streams(w.new.DBs[other], was) || slices.Contains(known, other) }
		if slices.Contains(was.Status.SynchronousStandbys, uid) {
			replaces = func(other string) bool { return slices.Contains(rep.SynchronousStandbys, other) }
		}
		if db != nil && db.Status.Healthy && rep != nil && slices.Contains(rep.Missing, uid) && !slices.Contains(list, uid) && len(list) < len(was.Spec.SynchronousStandbys) && !slices.ContainsFunc(list, replaces) {
			return fmt.Sprintf("commits don't wait any more for %s, which may be back in a moment, and no other standby takes its place", uid)
		}
		if db == nil || !w.isSound(db, w.new) || !w.streams(db, was) {
			continue
		}
		if slices.Contains(was.Status.SynchronousStandbys, uid) && len(known) == 0 && !w.ext[cluster.ExtReplayed] {
			return fmt.Sprintf("%s was in sync, and now nobody is", uid)
		}
		if !slices.Contains(list, uid) && len(list) < min(len(was.Spec.SynchronousStandbys), int(w.set.MaxSynchronousStandbys)) {
			return fmt.Sprintf("commits wait for %s no more, which is well, and for nobody else", uid)
		}
	}
	return ""
}

// unlisted tells of a standby that can follow a new master at once, and that commits don't wait
// for although more are wanted.
func unlisted(w *write, m *cluster.DB) string {
	if len(m.Spec.SynchronousStandbys) >= int(w.set.MaxSynchronousStandbys) || w.hands() {
		return ""
	}
	own := w.report(m)
	for _, uid := range cluster.SortedKeys(w.old.DBs) {
		db := w.old.DBs[uid]
		rep := w.report(db)
		if uid != m.UID && uid != w.old.Cluster.Status.Master && w.isSound(db, w.new) && !w.reported[db.Spec.KeeperUID].Before(latest(w.cut, w.steady)) && canBeSynchronous(w.new.Keepers[db.Spec.KeeperUID]) &&
			own != nil && rep.TimelineID == own.TimelineID && rep.XLogPos <= own.XLogPos && !slices.Contains(m.Spec.SynchronousStandbys, uid) {
			return fmt.Sprintf("commits are to wait for %v, and %s can follow the new master, too", m.Spec.SynchronousStandbys, uid)
		}
	}
	return ""
}

// needlessRemoval tells of a standby that is removed although it is well and there aren't too many.
func needlessRemoval(w *write) string {
	standbys := 0
	for _, db := range w.old.DBs {
		if db.Spec.Role == cluster.RoleStandby {
			standbys++
		}
	}
	for _, uid := range cluster.SortedKeys(w.old.DBs) {
		if db := w.old.DBs[uid]; w.new.DBs[uid] == nil && standbys <= int(w.set.MaxStandbysPerSender) && w.isSound(db, w.new) && w.streams(db, w.old.Master()) {
			return fmt.Sprintf("db %s is removed, which streams", uid)
		}
	}
	return ""
}

// wrongRecord tells what a later election needs to know and isn't written.
func wrongRecord(w *write) string {
	m, was, record := w.new.Master(), w.old.Master(), w.view.Election
	var followers []string
	for _, uid := range cluster.SortedKeys(w.new.DBs) {
		if f := w.new.DBs[uid].Spec.FollowConfig; uid != m.UID && f != nil && f.Type == cluster.FollowInternal && f.DBUID == m.UID {
			followers = append(followers, uid)
		}
		old := w.old.DBs[uid]
		if old != nil && old.Spec.InitMode == cluster.InitResync && w.new.DBs[uid].Spec.InitMode == cluster.InitNone && w.new.DBs[uid].Status.CurrentGeneration == 0 {
			return fmt.Sprintf("db %s counts as copied, which it isn't", uid)
		}
	}
	if !cluster.SameSet(followers, m.Spec.Followers) {
		return fmt.Sprintf("%v follow the master, which keeps WAL for %v", followers, m.Spec.Followers)
	}
	written, named := w.ext[sentinelplan.ExtElection]
	switch valid := record != nil && record.DB == was.UID && record.Generation == was.Generation; {
	case m.UID != was.UID && !written:
		return "an election isn't recorded (doc/protocol.md S11)"
	case m.UID != was.UID && valid && !record.Routed && was.Spec.Role == cluster.RoleMaster && !w.ext[sentinelplan.ExtForked+was.UID]:
		return fmt.Sprintf("%s may have made a timeline, and is not marked (doc/protocol.md K7)", was.UID)
	case m.UID == was.UID && valid && named && !written && cluster.SameSet(m.Spec.SynchronousStandbys, record.SynchronousStandbys):
		return "an election is forgotten before its standbys are others (doc/protocol.md S11)"
	}
	return ""
}

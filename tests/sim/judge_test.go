package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel"
	sentinelplan "stolon/internal/sentinel/plan"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// A judge holds what a sentinel decides against the rules of doc/protocol.md, said anew and
// in plain words (I14). It goes by what the store had answered that sentinel, so it knows a
// wrong decision at once, and needs no luck to see what becomes of it: writes_test.go has
// what a write may not do, overdue_test.go what has to be done in time.
type judge struct {
	s     *sim
	by    *proc
	shown shown                // by the last read
	since map[string]time.Time // since when each reason to act has been shown without a break
}

// isJudged reports whether decisions are judged. That is for mutants, as the exam is: in one seed
// of some hundreds there is an excuse that the judge doesn't know. A planted bug is to show in
// what becomes of it.
func (s *sim) isJudged() bool { return *exam > 0 && s.plant.caught == nil }

// shown is what a read has shown a sentinel.
type shown struct {
	at       time.Time // when the store answered
	view     sentinelplan.View
	leader   string               // UID of the leading sentinel
	reported map[string]time.Time // when the last report of each keeper had been stored
	well     map[string]time.Time // when each db was last seen to be reported in health
	failed   map[string]time.Time // when each keeper was last seen to count as failed
	steady   time.Time            // since when the reads have come in time: silence counts from then on
	cut      time.Time            // when the route had last changed
	resumed  time.Time            // when the store had last begun to take writes again
	promises map[string]leads     // what each proxy has said last
}

// leads is for how long a proxy leads clients where it said.
type leads struct {
	by         *proc // nil when it isn't known
	generation int64
	until      time.Time
}

// read returns what the store answers a sentinel now.
func (t *truth) read() *shown {
	snap := t.s.server.Dump()
	x := &shown{at: time.Now(), view: sentinel.View(t.s.keys.Decode(snap)), leader: t.s.leader(snap)}
	t.mu.Lock()
	defer t.mu.Unlock()
	x.reported, x.promises, x.cut, x.resumed = maps.Clone(t.reports), maps.Clone(t.promises), t.rerouted, t.resumed
	return x
}

// leader returns the UID of the leading sentinel, "" for none.
func (s *sim) leader(snap store.Snapshot) string {
	var first store.KV
	for _, kv := range snap.KVs {
		if strings.HasPrefix(kv.Key, s.keys.ElectionKey()+"/") && (first.Key == "" || kv.Revision < first.Revision) {
			first = kv
		}
	}
	return string(first.Value)
}

// hasRead is told that a sentinel has got an answer.
func (j *judge) hasRead(x shown) {
	before := j.shown
	x.well, x.failed, x.steady = map[string]time.Time{}, map[string]time.Time{}, x.at
	if x.view.Data == nil {
		j.shown, j.since = x, nil
		return
	}
	for uid, db := range x.view.Data.DBs {
		x.well[uid] = before.well[uid]
		if rep := x.report(db); rep != nil && rep.Healthy {
			x.well[uid] = x.at
		}
	}
	for uid, k := range x.view.Data.Keepers {
		x.failed[uid] = before.failed[uid]
		if !k.Status.Healthy {
			x.failed[uid] = x.at
		}
	}
	// After a gap all silence begins anew (doc/protocol.md S7), and so does what is overdue.
	regular := x.at.Sub(before.at) <= x.view.Data.Cluster.Spec.Settings().SleepInterval.Duration*5/4 && x.view.Newest != before.view.Newest && x.view.Pause == nil
	if regular {
		x.steady = before.steady
	}
	j.shown = x
	if !regular || x.leader != j.s.truth.uidOf(j.by) || x.view.Data.Cluster.Status.Phase != cluster.Normal || x.view.Data.Master() == nil {
		j.since = nil
		return
	}
	j.findOverdue()
}

// report returns what the db's keeper says of it, nil for nothing.
func (x *shown) report(db *cluster.DB) *cluster.PostgresState {
	if st := x.view.Keepers[db.Spec.KeeperUID].PostgresState; st != nil && st.UID == db.UID {
		return st
	}
	return nil
}

// isOurs reports whether the db's keeper is not one of 0.17.
func (x *shown) isOurs(db *cluster.DB) bool {
	return x.view.Keepers[db.Spec.KeeperUID].Features.Has(cluster.FailClosedPromotion)
}

// isSound reports whether nothing speaks against the standby: it is recorded and reported in
// health, says where it is, follows the master, and nobody wants it to go.
func (x *shown) isSound(db *cluster.DB, cd *cluster.ClusterData) bool {
	rep, info, k := x.report(db), x.view.Keepers[db.Spec.KeeperUID], cd.Keepers[db.Spec.KeeperUID]
	return rep != nil && rep.Healthy && !rep.Primary && !rep.Forked && rep.ReplayPos != 0 && rep.LostWAL == 0 && x.isOurs(db) &&
		!info.Draining && !info.Stopping && info.Downtime == "" && len(info.DegradedDisks) == 0 &&
		k != nil && k.Status.Healthy && !k.Status.ForceFail && db.Status.Healthy && db.Status.CurrentGeneration == db.Generation &&
		db.Spec.Role == cluster.RoleStandby && db.Spec.FollowConfig != nil && db.Spec.FollowConfig.Type == cluster.FollowInternal &&
		!slices.Contains(x.view.Forked, db.UID) && x.view.Replayed.DBs[db.UID].LostFrom == 0 && (x.view.Reinit == nil || x.view.Reinit.DB != db.UID)
}

// streams reports whether the standby streams from the master, as both say.
func (x *shown) streams(db, master *cluster.DB) bool {
	rep, m := x.report(db), x.report(master)
	return rep != nil && rep.ReceiverUp && m != nil && m.Healthy && m.Primary && rep.TimelineID == m.TimelineID &&
		!slices.Contains(m.Missing, db.UID) && !slices.Contains(m.UnverifiedStandbys, db.UID) && db.Spec.FollowConfig != nil && db.Spec.FollowConfig.DBUID == master.UID
}

func canBeMaster(k *cluster.Keeper) bool { return k.Status.CanBeMaster == nil || *k.Status.CanBeMaster }

func canBeSynchronous(k *cluster.Keeper) bool {
	return k.Status.CanBeSynchronousReplica == nil || *k.Status.CanBeSynchronousReplica
}

// wrote is told that a sentinel has written cluster data.
func (j *judge) wrote(r memory.Request) {
	w := write{shown: &j.shown, at: time.Now(), old: j.shown.view.Data, ext: map[string]bool{}}
	for _, op := range r.Ops {
		if op.Key == j.s.keys.ClusterDataKey() {
			w.new, _ = j.s.keys.Usable(op.Value)
		}
		w.ext[strings.TrimPrefix(op.Key, j.s.keys.ExtKey(""))] = !op.Delete
	}
	if w.old == nil || w.new == nil || w.old.Cluster.Status.Phase != cluster.Normal || w.old.Cluster.UID != w.new.Cluster.UID || w.old.Master() == nil || w.new.Master() == nil {
		return
	}
	w.set = w.new.Cluster.Spec.Settings()
	for _, rule := range writeRules {
		if why := rule(&w); why != "" {
			j.s.truth.fail("I14: %s: %s", j.by.id, why)
			return
		}
	}
}

// due fails when a reason to act has been shown for longer than the limit.
func (j *judge) due(next map[string]time.Time, limit time.Duration, format string, args ...any) {
	what := fmt.Sprintf(format, args...)
	next[what] = j.shown.at
	if since, ok := j.since[what]; ok {
		next[what] = since
	}
	if for_ := j.shown.at.Sub(next[what]); for_ > limit {
		j.s.truth.fail("I14: %s has led for %s while %s", j.by.id, for_, what)
	}
}

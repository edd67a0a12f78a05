package sim

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/store"
)

// A volume is the disk of a keeper's instance.
type volume struct {
	state cluster.DiskState
	since time.Time
	over  chan struct{} // closed when it gets into another state
}

// leaveBadDisks has the master leave a disk that is degraded. It takes three measures to be.
func (p *plan) leaveBadDisks() {
	on := true
	p.settings.SwitchoverOnDegraded = &on
	p.faults += 2 * time.Minute
}

func init() {
	faults = append(faults, fault{badDisks, map[string]int{"mixed": 15, "crashes": 15, "partitions": 15, badDisks: 10}, (*nemesis).degradeDisk})
	plants["the last switchover is forgotten"] = plant{
		// What keeps the sentinels from the next one isn't read (doc/protocol.md S20).
		caught: []string{"S20"},
		plan:   among(badDisks, badDisks),
		store: ofSentinels(func(kv store.KV) store.KV {
			kv.Key = strings.Replace(kv.Key, "/ext/"+cluster.ExtPlanned, "/gone", 1)
			return kv
		}),
	}
	plants["a disk that hangs is left at any price"] = plant{
		// A master seems to have no more than any standby has (doc/protocol.md S20).
		caught: []string{"I3", "I11"},
		plan:   func(p *plan) { halfMachines(p); p.keepers = 2; among(badDisks, badDisks)(p) }, // without synchronous replication
		store: ofKeeperInfos(func(info *cluster.KeeperInfo) {
			if st := info.PostgresState; st != nil && st.Primary && len(info.DegradedDisks) > 0 {
				st.XLogPos = 1
			}
		}),
	}
	plants["the last standby is copied"] = plant{
		// Every request seems to allow that nobody can take over (doc/protocol.md S19).
		caught: []string{"S19"},
		plan:   among("crashes", reinits),
		store: ofSentinels(func(kv store.KV) store.KV {
			var req cluster.Operation
			if strings.HasSuffix(kv.Key, "/ext/requests/reinit") && json.Unmarshal(kv.Value, &req) == nil {
				req.Args.LastStandby = true
				kv.Value = store.Encode(req)
			}
			return kv
		}),
	}
}

// degradeDisk has a disk go bad for longer than it takes to notice, seldom two at once.
func (n *nemesis) degradeDisk() (func(), time.Duration) {
	s, p := n.s, n.pick("keeper")
	state := []cluster.DiskState{cluster.DiskSlow, cluster.DiskFull, cluster.DiskFailing, cluster.DiskStalled}[n.dice.intN(4)]
	lasts, both := n.dice.between(10*time.Second, 90*time.Second), n.dice.chance(10)
	for _, name := range s.names("keeper") {
		if bad := s.volume(name).state != ""; bad && (name == p.name || !both) {
			return nil, 0
		}
	}
	s.trace("fault: the disk of %s is %q", p.name, state)
	i, heal := s.instances[p.n-1], func() {}
	switch state {
	case cluster.DiskStalled:
		heal = i.HangDisk()
	case cluster.DiskFailing:
		i.BreakStart(true)
		i.Kill(true)
		heal = func() { i.BreakStart(false) }
	}
	s.setVolume(p.name, state)
	return func() { s.trace("undo: the disk of %s", p.name); heal(); s.setVolume(p.name, "") }, lasts
}

func (s *sim) volume(keeper string) volume {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.volumes[keeper]
}

func (s *sim) setVolume(keeper string, state cluster.DiskState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if before := s.volumes[keeper]; before.over != nil {
		close(before.over)
	}
	s.volumes[keeper] = volume{state, time.Now(), make(chan struct{})}
}

// measureDisk is postgresql.Instance.MeasureDisks.
func (p *proc) measureDisk(begin func(string)) ([]postgresql.Disk, error) {
	d := postgresql.Disk{Volume: cluster.Volume{Path: "/data/" + p.name, Free: 50 << 30, Total: 100 << 30, Fsync: time.Millisecond}}
	begin(d.Path)
	v := p.s.volume(p.name)
	for ; v.state == cluster.DiskStalled; v = p.s.volume(p.name) {
		select {
		case <-v.over:
		case <-p.life.Done():
			return nil, errDead
		}
	}
	switch v.state {
	case cluster.DiskSlow:
		d.Fsync = 3 * time.Second
	case cluster.DiskFull:
		d.Free = 1 << 30
	case cluster.DiskFailing:
		d.WriteFailure = v.state
	}
	return []postgresql.Disk{d}, nil
}

// leftDisk is the last time that the sentinels had the master leave a disk.
type leftDisk struct {
	id, keeper string
	failed     bool // as its disk took no writes
	at         time.Time
}

// noteLeftDisk checks S20: the sentinels don't move the master to and fro. No run lasts so
// long that they may disconnect clients for that again.
func (t *truth) noteLeftDisk(ch store.Change) {
	cd := t.clusterData()
	for _, kv := range ch.Puts {
		now := leftDisk{at: time.Now()}
		var st cluster.Switchover
		var r cluster.PlannedSwitchover
		switch {
		case kv.Key == t.s.keys.ExtKey(cluster.ExtSwitchover) && json.Unmarshal(kv.Value, &st) == nil && st.Cause == cluster.CauseDegradedDisk && st.Phase == cluster.Cutting:
			now.id, now.keeper = st.ID, cd.DBs[st.Master].Spec.KeeperUID
		case kv.Key == t.s.keys.ExtKey(cluster.ExtPlanned) && json.Unmarshal(kv.Value, &r) == nil && r.Failed:
			now.id, now.keeper, now.failed = r.ID, r.Keeper, true
		default:
			continue
		}
		t.mu.Lock()
		last := t.left
		t.left = now
		t.mu.Unlock()
		if last.id != "" && last.id != now.id && now.at.Sub(last.at) < 15*time.Minute {
			t.fail("S20: the master leaves %s for its disk, %s after it left %s", now.keeper, now.at.Sub(last.at), last.keeper)
		}
	}
}

// hangsSince reports whether the sentinels fail the master because its disk hangs, and it has
// ever since. No commit was added, so its successor has everything (doc/protocol.md S20).
func (t *truth) hangsSince(master *cluster.DB) bool {
	t.mu.Lock()
	left := t.left
	t.mu.Unlock()
	v := t.s.volume(master.Spec.KeeperUID)
	return left.failed && left.keeper == master.Spec.KeeperUID && v.state == cluster.DiskStalled && v.since.Before(left.at)
}

func (t *truth) giveUp(db string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.givenUp[db] = true
}

// checkReinit checks S19: a standby that is well is copied only if another one could take over.
func (t *truth) checkReinit(ch store.Change) {
	cd := t.clusterData() // of before the change
	next := cd
	for _, kv := range ch.Puts {
		if kv.Key == t.s.keys.ClusterDataKey() {
			next, _ = store.DecodeClusterData(kv.Value)
		}
	}
	for _, kv := range ch.Puts {
		var c cluster.ForceResync
		if !strings.HasPrefix(kv.Key, t.s.keys.ExtKey(cluster.ExtForceResync)) || json.Unmarshal(kv.Value, &c) != nil {
			continue
		}
		t.mu.Lock()
		allowed := t.givenUp[c.Replaces]
		t.mu.Unlock()
		db, master := cd.DBs[c.Replaces], cd.Master()
		if allowed || db == nil || !db.Status.Healthy || db.Status.CurrentGeneration != db.Generation || !t.s.instance(db.Spec.KeeperUID).State().Streaming {
			continue
		}
		if !slices.ContainsFunc(cluster.SortedKeys(cd.DBs), func(uid string) bool {
			other := next.DBs[uid] // it may have come back just now
			return uid != master.UID && uid != c.Replaces && other != nil && other.Status.Healthy && other.Status.CurrentGeneration > 0 &&
				(!master.Spec.SynchronousReplication || slices.Contains(master.Spec.SynchronousStandbys, uid))
		}) {
			t.fail("S19: the data of %s is copied although no other standby could take over", db.Spec.KeeperUID)
		}
	}
}

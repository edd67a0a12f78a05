package plan

import (
	"encoding/json"
	"fmt"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// fakeKeeper is a keeper that applies the cluster data within one heartbeat. The commands in script_test.go
// explain its fields.
type fakeKeeper struct {
	// Its flags.
	legacy, neverMaster, neverSynchronous bool
	zone                                  string
	priority                              int

	// Its faults.
	silent, dead, draining, holding, swapped        bool
	unhealthy, loginFails, downtime, replayPaused   bool
	partitioned, outOfSync, impostor, alwaysStreams bool
	ignoresSwitchover, shutdownFails, shutdownHangs bool

	withoutStore  bool
	foreign       *cluster.ForeignData
	needsResync   string // the UID of the DB that can't follow
	lostDB        string
	cutOffFrom    string // the UID of the master that it can't reach
	override      string
	restarts      int
	startFailures int
	cloneReplayed wal.LSN

	// Its WAL.
	position, torn wal.LSN
	timeline       uint64
	history        []cluster.TimelineHistory
	oldestSegment  string
	segmentSize    uint64

	// What it has last read from the master, and when.
	read   cluster.MasterPosition
	readAt mono.Time

	serviceEnd cluster.ServiceEnd

	report    *cluster.PostgresState
	progress  *cluster.SwitchoverProgress
	down      bool   // for a switchover
	primaryOf string // the UID of the DB that it may run as a primary
}

func (k *fakeKeeper) heartbeat(w *world, uid string) cluster.KeeperInfo {
	info := cluster.KeeperInfo{
		InfoUID:    w.newUID("i"),
		UID:        uid,
		ClusterUID: w.cd.Cluster.UID,
		BootUUID:   fmt.Sprintf("boot-%s-%d", uid, k.restarts),
		Draining:   k.draining,
		LostDB:     k.lostDB,
		Foreign:    k.foreign,
		Zone:       k.zone,
		Priority:   k.priority,
	}
	if k.neverMaster {
		info.CanBeMaster = new(false)
	}
	if k.neverSynchronous {
		info.CanBeSynchronousReplica = new(false)
	}
	if !k.legacy {
		info.Protocol = cluster.CurrentProtocol
		k.readMaster(w)
		info.MasterPosition = k.masterPosition(w)
		info.ServiceEnd = statedUnder(w.cd.Proxy.Generation, k.serviceEnd)
	}
	if k.cutOffFrom == w.cd.Cluster.Status.Master {
		info.Unreachable = k.cutOffFrom
	}
	if k.downtime {
		info.Downtime = "restart for a parameter"
	}

	if db := w.cd.DBOf(uid); db != nil {
		k.followSwitchover(w, db)
		k.apply(w, db, w.cd.Keepers[uid].Status.BootUUID == info.BootUUID)
		info.SwitchoverProgress, info.PostgresState = k.progress, k.publishedReport()
	}
	if pg := info.PostgresState; !k.legacy && (pg == nil || !pg.Healthy) {
		info.DataEnd = &cluster.DataEnd{}
		if k.report != nil && k.startFailures == 0 && !k.swapped {
			info.DataEnd = &cluster.DataEnd{
				SystemID: k.report.SystemID, Timeline: k.timeline, Position: k.position, Primary: k.report.Primary,
			}
		}
	}
	if k.override != "" {
		if err := json.Unmarshal([]byte(k.override), &info); err != nil {
			w.t.Fatal(err)
		}
	}
	return info
}

// readMaster reads the position of a running master, unless the keeper is partitioned from it.
func (k *fakeKeeper) readMaster(w *world) {
	uid := w.cd.Cluster.Status.Master
	master := w.keeperOf(uid)
	if master == nil || master == k || k.partitioned {
		return
	}
	if !master.unhealthy && (!master.silent || master.withoutStore) {
		k.read, k.readAt = cluster.MasterPosition{DB: uid, Position: master.position}, w.now
	}
}

// masterPosition returns what readMaster has read. Only a master that was killed refuses connections.
func (k *fakeKeeper) masterPosition(w *world) *cluster.MasterPosition {
	master, read := w.keeperOf(k.read.DB), k.read
	if master == nil {
		return nil
	}

	read.Age = w.now.Sub(k.readAt)
	if master.dead && !k.partitioned {
		read.DownFor = read.Age
	}
	return &read
}

func (k *fakeKeeper) publishedReport() *cluster.PostgresState {
	r := *k.report
	if k.swapped {
		r = cluster.PostgresState{UID: "another"}
	}
	if !k.legacy {
		return &r
	}
	return &cluster.PostgresState{
		UID: r.UID, Generation: r.Generation, ListenAddress: r.ListenAddress, Port: r.Port, Healthy: r.Healthy,
		SystemID: r.SystemID, TimelineID: r.TimelineID, XLogPos: r.XLogPos, TimelinesHistory: r.TimelinesHistory,
		SynchronousStandbys: r.SynchronousStandbys, OlderWalFile: r.OlderWalFile,
	}
}

// followSwitchover does the part of the master's keeper. It keeps reporting its last progress afterwards.
func (k *fakeKeeper) followSwitchover(w *world, db *cluster.DB) {
	sw := w.records.Switchover
	involved := sw != nil && sw.Master == db.UID && w.cd.Cluster.Status.Master == db.UID
	if !involved || k.ignoresSwitchover {
		k.down = false
		return
	}

	k.progress = &cluster.SwitchoverProgress{Attempt: sw.Attempt, Prepared: true, Position: k.position + 1}
	switch {
	case !sw.Stops():
		k.down = false
	case k.shutdownHangs:
		k.down = true
	case k.shutdownFails:
		k.progress.Failed = "it hangs"
	default:
		k.down = true
		k.progress.Stopped, k.progress.Position = true, k.position
		if sw.Upstream != nil {
			k.progress.Token = &cluster.Token{SystemID: "system1", Timeline: k.timeline, Position: k.position}
		}
	}
}

func (k *fakeKeeper) switchTimeline(timeline uint64, at wal.LSN) {
	k.history = append(k.history, cluster.TimelineHistory{TimelineID: k.timeline, SwitchPoint: at})
	k.timeline = timeline
}

// apply updates the report. PostgreSQL runs only once a leader has registered the keeper's process.
func (k *fakeKeeper) apply(w *world, db *cluster.DB, registered bool) {
	if k.report == nil || k.report.UID != db.UID {
		k.provision(w, db)
	}
	r := k.report

	if !k.holding {
		primary := w.cd.Cluster.Status.Master == db.UID && db.Spec.Role == cluster.RoleMaster
		if primary && !r.Primary && r.Generation != 0 {
			k.switchTimeline(k.timeline+1, k.position)
		}
		r.Primary = primary
		r.Generation, r.SyncGeneration = db.Generation, db.Generation
	}

	r.Healthy = registered && !k.unhealthy && !k.down
	r.StartFailures = k.startFailures
	r.NeedsResync = k.needsResync == db.UID
	if r.Login.Failure = ""; k.loginFails {
		r.Login.Failure = cluster.LoginRejected
	}
	if k.primaryOf = ""; r.Primary && r.Healthy {
		k.primaryOf = db.UID
	}

	switch {
	case k.replayPaused:
	case k.torn != 0:
		r.ReplayPos = k.position
	default:
		r.ReplayPos = k.position + 1
	}
	r.XLogPos = k.position + k.torn
	r.TimelineID, r.TimelinesHistory = k.timeline, k.history
	r.OlderWalFile, r.WALSegmentSize = k.oldestSegment, k.segmentSize

	connected := k.followUpstream(w, db)
	r.ReceiverUp = (connected || k.alwaysStreams) && !k.partitioned
	k.reportStandbys(w, db)
}

func (k *fakeKeeper) provision(w *world, db *cluster.DB) {
	k.report = &cluster.PostgresState{
		UID: db.UID, ListenAddress: "addr-" + db.Spec.KeeperUID, Port: "5432", SystemID: "system1",
	}
	if db.Spec.InitMode == cluster.InitResync {
		master := w.keeperOf(w.cd.Cluster.Status.Master)
		k.position = master.position
		k.timeline, k.history = master.timeline, slices.Clone(master.history)
	}
}

// followUpstream follows the upstream DB onto its timeline if possible, and reports whether that DB runs.
func (k *fakeKeeper) followUpstream(w *world, db *cluster.DB) bool {
	if db.Spec.FollowConfig == nil {
		return false
	}
	upstream := w.keeperOf(db.Spec.FollowConfig.DBUID)
	if upstream == nil || upstream.silent || upstream.unhealthy {
		return false
	}

	promoted := upstream.timeline > k.timeline && upstream.report != nil && upstream.report.Primary
	canFollow := promoted && upstream.history[len(upstream.history)-1].SwitchPoint >= k.position
	if canFollow && !k.holding && !k.partitioned {
		k.timeline, k.history = upstream.timeline, slices.Clone(upstream.history)
	}
	return true
}

func (k *fakeKeeper) reportStandbys(w *world, db *cluster.DB) {
	r := k.report
	r.NoSender = nil
	for _, uid := range db.Spec.Followers {
		switch standby := w.keeperOf(uid); {
		case standby == nil:
		case standby.cloneReplayed != 0:
			r.ReplayPositions = map[string]wal.LSN{uid: standby.cloneReplayed}
		case standby.dead:
			r.NoSender = append(r.NoSender, uid)
		}
	}

	r.SynchronousStandbys, r.UnverifiedStandbys = nil, nil
	for _, uid := range db.Spec.SynchronousStandbys {
		switch standby := w.keeperOf(uid); {
		case standby == nil:
		case standby.impostor:
			r.UnverifiedStandbys = append(r.UnverifiedStandbys, uid)
		case standby.silent, standby.outOfSync, standby.unhealthy, standby.partitioned:
		default:
			r.SynchronousStandbys = append(r.SynchronousStandbys, uid)
		}
	}
}

func statedUnder(generation int64, end cluster.ServiceEnd) cluster.ServiceEnd {
	if end.Position == 0 {
		return cluster.ServiceEnd{}
	}
	end.Generation = generation
	return end
}

// keeperOf returns the keeper of the DB, or nil.
func (w *world) keeperOf(dbUID string) *fakeKeeper {
	if db := w.cd.DBs[dbUID]; db != nil {
		return w.keepers[db.Spec.KeeperUID]
	}
	return nil
}

// fakeProxy is a proxy that applies the route within one heartbeat.
type fakeProxy struct {
	legacy, silent  bool
	probe           cluster.ProbeResult
	staleGeneration int64
	withheld        []string
	leaseMode       cluster.LeaseMode
	serviceEnd      cluster.ServiceEnd

	route       string // the DB of the route that it has applied
	publishedAt mono.Time
	servedAt    mono.Time
}

func (p *fakeProxy) heartbeat(w *world, uid string) cluster.ProxyInfo {
	info := cluster.ProxyInfo{
		InfoUID: w.newUID("i"), UID: uid, Generation: w.cd.Proxy.Generation, ProxyTimeout: proxyTimeout,
	}
	if !p.legacy {
		info.Protocol = cluster.CurrentProtocol
	}
	if p.staleGeneration != 0 {
		info.Generation = p.staleGeneration
	}
	info.ServiceEnd = statedUnder(info.Generation, p.serviceEnd)
	if !p.servedAt.IsZero() {
		info.Clients, info.Served = 1, max(w.now.Sub(p.servedAt), 1)
	}
	isAsked := w.cd.Proxy.Status.MasterInDoubt || !slices.Contains(w.cd.Proxy.ReserveProbers(), uid)
	if p.probe != "" && isAsked {
		info.Probe = cluster.Probe{DB: w.cd.Cluster.Status.Master, Result: p.probe}
	}

	if !w.cd.IsFenced() {
		info.Withheld, info.LeaseMode = p.withheld, p.leaseMode
	}

	if info.Generation == w.cd.Proxy.Generation {
		p.route = w.cd.RoutedDB()
	}
	p.publishedAt = w.now
	return info
}

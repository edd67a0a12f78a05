package legacy

import (
	"cmp"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// leader makes the decisions of a sentinel of 0.17, during one term.
type leader struct {
	newUID func() string

	initialized  bool // it has seen the keepers' reports once
	keepers      map[string]observation
	proxies      map[string]observation
	failingSince map[string]time.Time // by the UID of a keeper or db
	converging   map[string]convergence
	inSync       map[string][]string // as last reported, by db
}

// An observation is when the info of a process last changed.
type observation struct {
	infoUID string
	at      time.Time // zero if it has not changed during this term
}

// A convergence is since when a db has had a generation to apply.
type convergence struct {
	generation int64
	since      time.Time
}

func newLeader(newUID func() string) *leader {
	return &leader{
		newUID:       newUID,
		keepers:      map[string]observation{},
		proxies:      map[string]observation{},
		failingSince: map[string]time.Time{},
		converging:   map[string]convergence{},
		inSync:       map[string][]string{},
	}
}

// updateHealth copies the keepers' reports into the cluster data.
func (l *leader) updateHealth(cd *cluster.ClusterData, infos map[string]cluster.KeeperInfo) {
	if !l.initialized {
		l.initialized = true
		for uid, info := range infos {
			l.keepers[uid] = observation{infoUID: info.InfoUID}
		}
		return
	}

	settings := cd.Cluster.Spec.Settings()
	fresh := map[string]cluster.KeeperInfo{}
	for uid, info := range infos {
		if l.keepers[uid].infoUID != info.InfoUID {
			l.keepers[uid] = observation{info.InfoUID, time.Now()}
		}
		if time.Since(l.keepers[uid].at) <= settings.SleepInterval.Duration {
			fresh[uid] = info
		}
	}
	l.updateKeepers(cd, fresh, settings.FailInterval.Duration)
	l.updateDBs(cd, fresh, settings.FailInterval.Duration)
}

func (l *leader) updateKeepers(cd *cluster.ClusterData, fresh map[string]cluster.KeeperInfo, timeout time.Duration) {
	for uid, info := range fresh {
		if cd.Keepers[uid] == nil {
			cd.Keepers[uid] = &cluster.Keeper{UID: uid, Generation: 1, Spec: &cluster.KeeperSpec{}}
		}
		status := &cd.Keepers[uid].Status
		status.BootUUID = info.BootUUID
		status.CanBeMaster = info.CanBeMaster
		status.CanBeSynchronousReplica = info.CanBeSynchronousReplica
	}

	for uid, k := range cd.Keepers {
		_, ok := fresh[uid]
		k.Status.Healthy = l.failingFor(uid, ok) <= timeout && !k.Status.ForceFail
		k.Status.ForceFail = false
		if k.Status.Healthy {
			k.Status.LastHealthyTime = time.Now()
		}
	}
}

func (l *leader) updateDBs(cd *cluster.ClusterData, fresh map[string]cluster.KeeperInfo, timeout time.Duration) {
	for uid, db := range cd.DBs {
		state := fresh[db.Spec.KeeperUID].PostgresState
		reported := state != nil && state.UID == uid
		if reported {
			db.Status.ListenAddress = state.ListenAddress
			db.Status.Port = state.Port
			db.Status.CurrentGeneration = state.Generation
		}

		ok := reported && state.Healthy
		if ok {
			db.Status.SystemID = state.SystemID
			db.Status.TimelineID = state.TimelineID
			db.Status.XLogPos = state.XLogPos
			db.Status.TimelinesHistory = state.TimelinesHistory
			db.Status.OlderWalFile = state.OlderWalFile
			l.inSync[uid] = state.SynchronousStandbys
		}
		keeper := cd.Keepers[db.Spec.KeeperUID]
		db.Status.Healthy = l.failingFor(uid, ok) <= timeout && keeper != nil && keeper.Status.Healthy
	}
}

// failingFor returns for how long ok has been false for a keeper or db.
func (l *leader) failingFor(uid string, ok bool) time.Duration {
	if ok {
		delete(l.failingSince, uid)
		return 0
	}
	if _, failing := l.failingSince[uid]; !failing {
		l.failingSince[uid] = time.Now()
	}
	return time.Since(l.failingSince[uid])
}

func (l *leader) trackConvergence(cd *cluster.ClusterData) {
	for uid, db := range cd.DBs {
		if db.Generation == db.Status.CurrentGeneration {
			delete(l.converging, uid)
		} else if l.converging[uid].generation != db.Generation {
			l.converging[uid] = convergence{db.Generation, time.Now()}
		}
	}
}

// isGood reports whether the db exists, is healthy and has applied its generation.
func isGood(db *cluster.DB) bool {
	if db == nil || !db.Status.Healthy {
		return false
	}
	return db.Status.CurrentGeneration != 0 && db.Status.CurrentGeneration == db.Generation
}

// hasFailed reports whether the db is unhealthy, or takes too long to apply its generation.
func (l *leader) hasFailed(db *cluster.DB, settings cluster.Settings) bool {
	timeout := settings.ConvergenceTimeout.Duration
	if db.Generation == 1 && db.Spec.InitMode == cluster.InitResync {
		timeout = settings.SyncTimeout.Duration // 0 for none
	}

	c := l.converging[db.UID]
	isConverging := c.generation == db.Generation && db.Status.CurrentGeneration != db.Generation
	timedOut := isConverging && timeout != 0 && time.Since(c.since) > timeout
	return !db.Status.Healthy || timedOut
}

// goodStandbys returns those on the master's timeline, the one furthest behind first.
func goodStandbys(cd *cluster.ClusterData) []*cluster.DB {
	master := cd.Master()
	var dbs []*cluster.DB
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		if db := cd.DBs[uid]; db != master && isGood(db) && db.Status.TimelineID == master.Status.TimelineID {
			dbs = append(dbs, db)
		}
	}
	slices.SortStableFunc(dbs, func(a, b *cluster.DB) int { return cmp.Compare(a.Status.XLogPos, b.Status.XLogPos) })
	return dbs
}

// decide updates the specs in the cluster data.
func (l *leader) decide(cd *cluster.ClusterData, proxies map[string]cluster.ProxyInfo) {
	settings, master := cd.Cluster.Spec.Settings(), cd.Master()
	active := l.activeProxies(proxies)
	if l.hasFailed(master, settings) {
		if successor := chooseSuccessor(cd); successor != nil {
			failOver(cd, successor)
			return
		}
	}

	updateRoute(cd, proxies, active)
	if !isGood(master) {
		return
	}
	if settings.Synchronous() {
		updateSyncList(cd, l.inSync[master.UID])
	} else {
		clearSyncList(master)
		master.Status.SynchronousStandbys = nil
	}
	l.updateStandbys(cd)
	applySettings(cd)
}

func chooseSuccessor(cd *cluster.ClusterData) *cluster.DB {
	master := cd.Master()
	inSync := cluster.Intersect(master.Status.SynchronousStandbys, master.Spec.SynchronousStandbys)
	for _, db := range goodStandbys(cd) {
		hasCommits := !master.Spec.SynchronousReplication || slices.Contains(inSync, db.UID)
		if hasCommits && isAllowed(cd.Keepers[db.Spec.KeeperUID].Status.CanBeMaster) {
			return db
		}
	}
	return nil
}

func isAllowed(flag *bool) bool { return flag == nil || *flag }

func failOver(cd *cluster.ClusterData, successor *cluster.DB) {
	master := cd.Master()
	master.Spec.Followers = []string{}
	cd.Cluster.Status.Master = successor.UID
	successor.Spec.Role, successor.Spec.FollowConfig = cluster.RoleMaster, nil
	if cd.Proxy.Spec.MasterDBUID != "" {
		cd.Proxy.Spec.MasterDBUID = ""
		cd.Proxy.Generation++
	}

	if cd.Cluster.Spec.Settings().Synchronous() {
		list := append(slices.Clone(master.Spec.SynchronousStandbys), master.UID)
		list = slices.DeleteFunc(list, func(uid string) bool { return uid == successor.UID })
		slices.Sort(list)
		successor.Spec.SynchronousReplication = true
		successor.Spec.SynchronousStandbys = list
		successor.Spec.ExternalSynchronousStandbys = []string{}
	}
}

func (l *leader) activeProxies(infos map[string]cluster.ProxyInfo) []string {
	var active []string
	for _, uid := range cluster.SortedKeys(infos) {
		info := infos[uid]
		if l.proxies[uid].infoUID != info.InfoUID {
			l.proxies[uid] = observation{info.InfoUID, time.Now()}
		}
		if time.Since(l.proxies[uid].at) <= 2*info.ProxyTimeout {
			active = append(active, uid)
		}
	}
	return active
}

func updateRoute(cd *cluster.ClusterData, infos map[string]cluster.ProxyInfo, active []string) {
	proxy := cd.Proxy
	if proxy.Spec.MasterDBUID != "" {
		if !slices.Equal(proxy.Spec.EnabledProxies, active) {
			proxy.Spec.EnabledProxies = active
			proxy.Generation++
		}
		return
	}

	if !slices.ContainsFunc(active, func(uid string) bool { return infos[uid].Generation != proxy.Generation }) {
		proxy.Spec.MasterDBUID = cd.Cluster.Status.Master
		proxy.Generation++
	}
}

func updateSyncList(cd *cluster.ClusterData, reported []string) {
	master := cd.Master()
	list := master.Spec.SynchronousStandbys
	inSync := cluster.Intersect(list, slices.Concat(master.Status.SynchronousStandbys, reported))
	slices.Sort(inSync)

	if slices.ContainsFunc(list, func(uid string) bool { return !slices.Contains(inSync, uid) && !isGood(cd.DBs[uid]) }) {
		list = inSync // a standby has failed before it caught up
	}
	if cluster.SameSet(inSync, list) {
		list = nextSyncList(cd, list)
	}
	slices.Sort(list)

	master.Spec.SynchronousReplication = true
	master.Spec.SynchronousStandbys = list
	master.Spec.ExternalSynchronousStandbys = []string{}
	if len(list) < int(cd.Cluster.Spec.Settings().MinSynchronousStandbys) {
		master.Spec.ExternalSynchronousStandbys = []string{conf.FakeStandby}
	}
	master.Status.SynchronousStandbys = cluster.Intersect(inSync, list)
}

// nextSyncList replaces failed standbys. They stay listed until their replacements are in sync.
func nextSyncList(cd *cluster.ClusterData, current []string) []string {
	settings := cd.Cluster.Spec.Settings()
	next := slices.DeleteFunc(slices.Clone(current), func(uid string) bool { return !isGood(cd.DBs[uid]) })
	for _, db := range goodStandbys(cd) {
		if isAllowed(cd.Keepers[db.Spec.KeeperUID].Status.CanBeSynchronousReplica) && !slices.Contains(next, db.UID) {
			next = append(next, db.UID)
		}
	}
	next = next[:min(len(next), int(settings.MaxSynchronousStandbys))]

	added := slices.ContainsFunc(next, func(uid string) bool { return !slices.Contains(current, uid) })
	for _, uid := range current {
		needed := added || len(next) < int(settings.MinSynchronousStandbys)
		if needed && cd.DBs[uid] != nil && !slices.Contains(next, uid) {
			next = append(next, uid)
		}
	}
	return next
}

func clearSyncList(db *cluster.DB) {
	db.Spec.SynchronousReplication = false
	db.Spec.SynchronousStandbys = nil
	db.Spec.ExternalSynchronousStandbys = nil
}

// updateStandbys removes former masters and failed standbys, and assigns a db to each free keeper.
func (l *leader) updateStandbys(cd *cluster.ClusterData) {
	settings, master := cd.Cluster.Spec.Settings(), cd.Master()
	for uid, db := range cd.DBs {
		isListed := slices.Contains(master.Spec.SynchronousStandbys, uid)
		switch {
		case db == master:
		case db.Spec.Role == cluster.RoleMaster, l.hasFailed(db, settings) && !isListed:
			delete(cd.DBs, uid)
		case isGood(db):
			db.Spec.InitMode = cluster.InitNone
		}
	}

	for _, keeper := range cluster.SortedKeys(cd.Keepers) {
		isFree := cd.DBOf(keeper) == nil && cd.Keepers[keeper].Status.Healthy
		if isFree && len(cd.DBs)-1 < int(settings.MaxStandbysPerSender) {
			spec := &cluster.DBSpec{KeeperUID: keeper, InitMode: cluster.InitResync}
			uid := l.newUID()
			cd.DBs[uid] = &cluster.DB{UID: uid, Generation: 1, Spec: spec}
		}
	}
}

// applySettings makes all standbys follow the master, and copies the cluster spec to each db.
func applySettings(cd *cluster.ClusterData) {
	settings, master := cd.Cluster.Spec.Settings(), cd.Master()
	master.Spec.Followers = []string{}
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		db := cd.DBs[uid]
		if db != master {
			db.Spec.Role = cluster.RoleStandby
			db.Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: master.UID}
			db.Spec.Followers = []string{}
			clearSyncList(db)
			master.Spec.Followers = append(master.Spec.Followers, uid)
		}
		db.Spec.RequestTimeout = settings.RequestTimeout
		db.Spec.MaxStandbys = settings.MaxStandbys
		db.Spec.UsePgrewind = settings.UsePgrewind
		db.Spec.PGParameters = settings.PGParameters
		db.Spec.AdditionalWalSenders = settings.AdditionalWalSenders
	}
}

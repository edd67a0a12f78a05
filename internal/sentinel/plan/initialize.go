package plan

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
)

// initialize creates the first master.
func (p *pass) initialize() {
	p.consumeForced(nil)
	cl := p.cd.Cluster
	if cl.Status.Master == "" {
		p.chooseFirstMaster()
		return
	}
	db := p.cd.Master()
	if db == nil || p.convergenceFailed(db) {
		p.addEvent(event.InitTimedOut, event.Event{DB: cl.Status.Master})
		p.cd.DBs = map[string]*cluster.DB{}
		cl.Status.Master = ""
		if p.cd.Proxy.Spec.MasterDBUID != "" { // an operator has edited it
			p.cutProxies()
		}
		return
	}
	rep := p.report(db)
	if !converged(db) || !db.Status.Healthy || rep == nil || !rep.Healthy {
		if db.Spec.InitMode != cluster.InitNew && !p.keeperOf(db).Status.Healthy {
			p.addWaiting(event.InitialKeeperUnreachable, event.Event{DB: db.UID, Keeper: db.Spec.KeeperUID})
			return
		}
		p.addWaiting(event.WaitingForInitialMaster, event.Event{DB: db.UID, Keeper: db.Spec.KeeperUID})
		return
	}
	p.addEvent(event.ClusterInitialized, event.Event{DB: db.UID, Keeper: db.Spec.KeeperUID})
	db.Spec.InitMode = cluster.InitNone
	db.Spec.IncludePreviousConfig = false
	if p.settings.MergePgParameters {
		cl.Spec.PGParameters = rep.PGParameters
		p.settings = cl.Spec.Settings()
	}
	cl.Status.Phase = cluster.Normal
}

// chooseFirstMaster chooses the keeper that creates the first data.
func (p *pass) chooseFirstMaster() {
	if len(p.cd.DBs) > 0 {
		// There are no DBs before the first master. If there are some, an initdb could destroy
		// their data.
		p.addWaiting(event.InconsistentClusterData, event.Event{})
		return
	}
	mode := *p.settings.InitMode
	if p.foreignData(mode) {
		return
	}
	keeperUID := p.firstKeeper(mode)
	if keeperUID == "" {
		return
	}
	spec := p.cd.Cluster.Spec
	db := &cluster.DB{
		UID:        p.NewUID(),
		Generation: 1,
		Spec: &cluster.DBSpec{
			KeeperUID:             keeperUID,
			InitMode:              mode,
			Followers:             []string{},
			IncludePreviousConfig: p.settings.MergePgParameters,
		},
	}
	switch mode {
	case cluster.InitNew:
		db.Spec.NewConfig = spec.NewConfig
	case cluster.InitPITR:
		db.Spec.PITRConfig = spec.PITRConfig
	}
	p.assignMasterRole(db, p.settings.Role)
	p.cd.DBs[db.UID] = db
	p.cd.Cluster.Status.Master = db.UID
	p.addEvent(event.ClusterInitializing, event.Event{DB: db.UID, Keeper: keeperUID})
}

// firstKeeper returns the keeper that creates the first data: the one that the spec names, or any
// running keeper that may be master, because there is no data yet that could differ. It returns
// "" if there is none for now.
func (p *pass) firstKeeper(mode cluster.InitMode) string {
	if mode == cluster.InitExisting {
		uid := p.settings.ExistingConfig.KeeperUID
		if k := p.cd.Keepers[uid]; k == nil || !k.Status.Healthy {
			p.addWaiting(event.ExistingKeeperUnreachable, event.Event{Keeper: uid})
			return ""
		}
		return uid
	}
	if len(p.cd.Keepers) == 0 {
		p.addWaiting(event.NoKeepersRegistered, event.Event{})
		return ""
	}
	var able []string
	for _, uid := range cluster.SortedKeys(p.cd.Keepers) {
		if k := p.cd.Keepers[uid]; p.isAvailable(k) && canBeMaster(k) {
			able = append(able, uid)
		}
	}
	if len(able) == 0 {
		p.addWaiting(event.NoEligibleInitialMaster, event.Event{})
		return ""
	}
	return able[p.Pick(len(able))]
}

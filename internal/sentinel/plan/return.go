package plan

import "stolon/internal/cluster"

// ExtLastRoute has a LastRoute while the route is cut.
const ExtLastRoute = "lastroute"

// LastRoute is the master to which the proxies forwarded clients before the cut. While no other
// master has been elected since, a proxy that has not cut yet reaches no other primary. This also
// holds for proxies that died together with the master in a power failure, and for frozen ones.
type LastRoute struct {
	ClusterUID   string `json:"clusterUID"`
	DB           string `json:"db"`
	DBGeneration int64  `json:"dbGeneration"` // an election increases it, for the elected and the replaced DB
	Generation   int64  `json:"generation"`   // the proxies' generation of the cut
}

// lastRoute returns the record of the master before the cut.
func (p *pass) lastRoute(master *cluster.DB) LastRoute {
	return LastRoute{ClusterUID: p.cd.Cluster.UID, DB: master.UID, DBGeneration: master.Generation, Generation: p.cd.Proxy.Generation}
}

// keepLastRoute writes the record together with the cut, and deletes it when the route is set
// again.
func (p *pass) keepLastRoute() {
	is, master := p.cd.Proxy.Spec.MasterDBUID, p.cd.Master()
	switch {
	case is == "" && master != nil && p.routeBefore() == master.UID:
		p.out.Ext = append(p.out.Ext, ExtWrite{Name: ExtLastRoute, Value: p.lastRoute(master)})
	case is != "" && p.LastRoute != nil:
		p.out.Ext = append(p.out.Ext, ExtWrite{Name: ExtLastRoute})
	}
}

// routeBefore returns the DB to which the proxies forwarded clients before this pass.
func (p *pass) routeBefore() string {
	if p.old.Proxy == nil {
		return ""
	}
	return p.old.Proxy.Spec.MasterDBUID
}

// restoresSameMaster reports whether the master is the one from before the cut, and no other one
// was elected since. Then it can be routed again without waiting for the proxies.
func (p *pass) restoresSameMaster(master *cluster.DB) bool {
	return p.LastRoute != nil && *p.LastRoute == p.lastRoute(master)
}

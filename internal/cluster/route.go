package cluster

// RoutedDB returns the UID of the DB to which the proxies forward clients, or "" while they are fenced.
func (c *ClusterData) RoutedDB() string {
	if c.Proxy == nil {
		return ""
	}
	return c.Proxy.Spec.MasterDBUID
}

// IsFenced reports whether the proxies must forward no clients. This is not the opposite of
// IsMasterRouted: after an edit of the cluster data, the route may name a DB that is not the master.
func (c *ClusterData) IsFenced() bool { return c.RoutedDB() == "" }

// IsMasterRouted reports whether the proxies must forward clients to the elected master.
func (c *ClusterData) IsMasterRouted() bool {
	master := c.Master()
	return master != nil && c.RoutedDB() == master.UID
}

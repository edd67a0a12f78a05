package cluster

import "fmt"

// The cluster data is one value in the store, and each DB in it has copies of much of the spec. If the value outgrows
// the store's limit, the sentinel can write no decision, not even a failover. So whatever adds copies, or enlarges
// them, is checked beforehand.

// bytesPerInstance covers a keeper and its DB without the copies of the spec, and the parameters that initdb adds.
const bytesPerInstance = 4 << 10

// DataSize returns a bound of the bytes that cluster data with this spec and that many DBs takes in a transaction.
func (s *Spec) DataSize(instances int) int {
	size := func(values ...any) int { return len(mustMarshal(values)) }

	// The parameters are in a DB's spec and in its status. Only the master and a former one have the rest.
	ofEachDB := size(s.PGHBA, s.PGIdent, s.PGParameters, s.PGParameters)
	ofMasters := size(s.StandbyConfig, s.PITRConfig, s.AdditionalMasterReplicationSlots)
	once := size(s, s.extensions(), s.Keepers, s.Keepers)
	return once + instances*(ofEachDB+bytesPerInstance) + min(instances, 2)*ofMasters
}

// CheckSize returns an error if the DataSize exceeds limit, which is 0 for none.
func (s *Spec) CheckSize(instances, limit int) error {
	size := s.DataSize(instances)
	if limit == 0 || size <= limit {
		return nil
	}
	return fmt.Errorf("the cluster data has copies of the spec for each instance, so with %d of them it would take "+
		"%d KiB, but the store has room for %d KiB; shorten pgHBA, pgIdent or pgParameters",
		instances, (size+1023)>>10, limit>>10)
}

// Instances returns how many DBs a cluster with this spec gets from that many keepers. That is at least one.
func (s *Spec) Instances(keepers int) int {
	return max(1, min(keepers, 1+int(s.Settings().MaxStandbysPerSender)))
}

// CheckSizeOfUpdate returns an error if the cluster data would not fit into limit with the spec next. If it doesn't fit
// already, the store may have a higher limit than its default, and only a real growth is refused.
func (c *ClusterData) CheckSizeOfUpdate(next *Spec, limit int) error {
	instances := func(s *Spec) int { return max(len(c.DBs), s.Instances(len(c.Keepers))) }
	const negligible = 256

	before := c.Cluster.Spec.DataSize(instances(c.Cluster.Spec))
	if before > limit && next.DataSize(instances(next)) <= before+negligible {
		return nil
	}
	return next.CheckSize(instances(next), limit)
}

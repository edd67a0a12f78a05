package provision

import (
	"context"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

const (
	// slotTimeout bounds the wait for a new standby's replication slot. The followed DB may be
	// unable to apply its generation until that standby streams.
	slotTimeout = 5 * time.Second
	// slotPollInterval is how often the cluster data in memory is inspected meanwhile.
	slotPollInterval = 10 * time.Millisecond
)

// awaitSlot waits until the followed DB has applied the generation that lists dbUID as a follower,
// and so has created its replication slot. A standby that connected earlier would fail, and the
// master would log an error. It waits at most once for each DB, and reports whether it did.
func (m *Provisioner) awaitSlot(ctx context.Context, dbUID string, followed *cluster.DB) (waited bool) {
	pending := func(db *cluster.DB) bool {
		return db != nil && db.Status.Healthy && db.Status.CurrentGeneration < followed.Generation
	}
	if m.awaitedSlotFor == dbUID || !pending(followed) {
		return false
	}
	m.awaitedSlotFor = dbUID

	ctx, cancel := context.WithTimeout(ctx, slotTimeout)
	defer cancel()
	for mono.Sleep(ctx, slotPollInterval) {
		if cd := m.opts.Cluster.View().Data; cd == nil || !pending(cd.DBs[followed.UID]) {
			break
		}
	}
	return true
}

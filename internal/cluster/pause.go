package cluster

import (
	"fmt"
	"time"
)

// Pause puts the cluster into maintenance mode: no master is elected, and keepers neither start nor stop PostgreSQL
// (protocol.md S18). It applies only to the cluster with this UID.
type Pause struct {
	ID         string    `json:"id"`
	ClusterUID string    `json:"clusterUID"`
	Since      time.Time `json:"since"` // by the requester's clock
	// Until is when the leading sentinel ends the pause, by its wall clock. If Until is zero, only an operator ends the
	// pause.
	Until time.Time `json:"until,omitzero"`
	By    string    `json:"by"` // the requesting user and host
}

// PausedBy returns the message for a command that is rejected during a pause.
func PausedBy(who string) string {
	return fmt.Sprintf(`the cluster is paused, by %s; run "stolonctl resume" first`, Printable(who))
}

// Expired reports whether Until is set and before now.
func (p *Pause) Expired(now time.Time) bool { return !p.Until.IsZero() && now.After(p.Until) }

// ResetMasterHealth marks the master as healthy, so that the master fails only after another failInterval. It is called
// at the end of a pause, during which the keeper could not restart the master.
func (c *ClusterData) ResetMasterHealth() {
	master := c.Master()
	if master == nil {
		return
	}
	master.Status.Healthy = true
	if k := c.Keepers[master.Spec.KeeperUID]; k != nil {
		k.Status.Healthy = true
	}
}

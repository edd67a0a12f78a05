package cluster

import (
	"fmt"
	"time"
)

const (
	// ExtRequests is the prefix, below ext/, of what operators ask of keepers.
	ExtRequests = "requests/"
	// ExtPause is the name below ext/ of a Pause, which is there while the cluster is
	// paused.
	ExtPause = ExtRequests + "pause"
)

// Pause says that an operator works on the cluster: no master is elected, and keepers leave
// PostgreSQL alone (doc/protocol.md S18, K15). It is void once its cluster has another UID.
type Pause struct {
	ID         string    `json:"id"`
	ClusterUID string    `json:"clusterUID"`
	Since      time.Time `json:"since"` // by the clock of who asked
	// Until is when the leading sentinel ends it, by its wall clock; zero: only an
	// operator does.
	Until time.Time `json:"until,omitzero"`
	By    string    `json:"by"` // who asked, and where
}

// PausedBy says why something isn't done, and how that ends.
func PausedBy(who string) string {
	return fmt.Sprintf(`the cluster is paused, by %s; run "stolonctl resume" first`, Printable(who))
}

// Expired reports whether the pause was to end before now.
func (p *Pause) Expired(now time.Time) bool { return !p.Until.IsZero() && now.After(p.Until) }

// ResetMasterHealth has the master count as healthy until it was silent or down for
// failInterval once more. That belongs to the end of a pause, in which no keeper could start
// it again.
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

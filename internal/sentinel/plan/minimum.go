package plan

import (
	"stolon/internal/event"
	"stolon/internal/sentinel/election"
)

// standbysForMinimum is how many possible synchronous standbys a cluster needs, so that a minimum of 1 doesn't make its
// writes depend on a single one.
const standbysForMinimum = 2

// updateAutomaticMinimum sets a minSynchronousStandbys that no user has chosen (protocol.md S27). The value is stored
// in the spec, so that the processes of every version agree on it.
func updateAutomaticMinimum(d *draft, c *election.Cluster) {
	if !d.data.Cluster.Status.AutomaticMinimum || !d.settings.Synchronous() {
		return
	}

	keepers, streaming := 0, 0
	for uid, k := range d.data.Keepers {
		if uid != c.Master.KeeperUID && k.MayBeSynchronous() {
			keepers++
		}
	}
	for _, m := range c.Standbys(election.Ready) {
		if m.CanConfirmCommits {
			streaming++
		}
	}

	// A standby that is in sync shows that the higher minimum delays no commit now.
	hasStandbyInSync := len(c.Master.DB.Status.SynchronousStandbys) > 0
	switch minimum := d.settings.MinSynchronousStandbys; {
	case minimum == 0 && streaming >= standbysForMinimum && hasStandbyInSync:
		setMinimum(d, 1, "minSynchronousStandbys: 0 -> 1, because two standbys stream; writes now wait for one")
	case minimum > 0 && keepers < standbysForMinimum:
		setMinimum(d, 0, "minSynchronousStandbys: 1 -> 0, because fewer than two keepers can have a synchronous standby")
	}
}

func setMinimum(d *draft, minimum uint16, why string) {
	spec := d.data.Cluster.Spec
	spec.MinSynchronousStandbys = &minimum
	*d.settings = spec.Settings()
	d.emit(event.Event{Code: event.SpecChanged, Why: why})
}

package plan

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/election"
)

// updateAutomaticMinimum sets a minSynchronousStandbys that no user has chosen (protocol.md S27). The value is stored
// in the spec, so that the processes of every version agree on it.
func updateAutomaticMinimum(d *draft, c *election.Cluster) {
	if !d.data.Cluster.Status.AutomaticMinimum || !d.settings.Synchronous() {
		return
	}

	streaming := 0
	for _, m := range c.Standbys(election.Ready) {
		if m.CanConfirmCommits {
			streaming++
		}
	}

	// A standby that is in sync shows that the higher minimum delays no commit now.
	hasStandbyInSync := len(c.Master.DB.Status.SynchronousStandbys) > 0
	switch minimum := d.settings.MinSynchronousStandbys; {
	case minimum == 0 && streaming >= cluster.StandbysForMinimum && hasStandbyInSync:
		setMinimum(d, 1, "minSynchronousStandbys: 0 -> 1, because two standbys stream; writes now wait for one")
	case d.data.LowersAutomaticMinimum():
		setMinimum(d, 0, "minSynchronousStandbys: 1 -> 0, because fewer than two keepers can have a synchronous standby")
	}
}

func setMinimum(d *draft, minimum uint16, why string) {
	spec := d.data.Cluster.Spec
	spec.MinSynchronousStandbys = &minimum
	*d.settings = spec.Settings()
	d.emit(event.Event{Code: event.SpecChanged, Why: why})
}

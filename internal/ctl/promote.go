package ctl

import (
	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

func newPromoteCommand(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "promote",
		Short:   "turn a standby cluster into a cluster with its own master",
		Example: examples("stolonctl promote"),
		RunE:    e.withStore(0, runPromote),
	}
	cmd.Flags().BoolVarP(&e.yes, "yes", "y", false, yesUsage)
	return cmd
}

func runPromote(e *env, _ []string) error {
	if err := e.checkNotPaused(); err != nil {
		return err
	}
	warnIfPrimaryLost(e)
	return e.runPlan(actionPlan{prompt: promptAlways, apply: func() error { return promote(e) }})
}

// warnIfPrimaryLost warns that the cluster may be behind its primary. promote reports any error of the store.
func warnIfPrimaryLost(e *env) {
	s, _ := e.loadSnapshot()
	for _, p := range s.Report.Problems {
		if p.Code == event.PrimaryLost {
			e.notef("Warning: %s The promoted cluster will lack whatever the primary has committed since.\n",
				cluster.Printable(p.Text))
		}
	}
}

func promote(e *env) error {
	var alreadyMaster bool
	err := e.updateData(func(cd *cluster.ClusterData) (cluster.HistoryEntry, error) {
		entry := cluster.HistoryEntry{What: event.PromoteRequested}
		alreadyMaster = cd.Cluster.Spec.Settings().Role == cluster.RoleMaster
		if alreadyMaster {
			return entry, nil
		}
		role := cluster.RoleMaster
		next := *cd.Cluster.Spec
		next.Role = &role
		return entry, setSpec(cd, &next, e.Now())
	})

	if alreadyMaster {
		e.notef("cluster spec role already set to master\n") // as in 0.17
	} else if err == nil {
		e.warnIfNoSentinel()
	}
	return err
}

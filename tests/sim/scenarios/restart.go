package scenarios

import (
	"fmt"
	"strconv"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/sim/faults"
	"stolon/tests/sim/invariants"
	"stolon/tests/sim/world"
)

// changeLimit raises or lowers max_connections with automaticPgRestart, and reports whether it has lowered it.
func changeLimit(n *faults.Nemesis) (lowered bool) {
	w := n.World
	limit, err := strconv.Atoi(w.ClusterData().Cluster.Spec.PGParameters["max_connections"])
	if err != nil {
		limit = 100
	}
	limit++
	if lowered = n.RNG.Chance(30); lowered {
		limit -= 2
	}
	w.Operator.UpdateSpec("enable automaticPgRestart", func(spec *cluster.Spec) { spec.AutomaticPgRestart = new(true) })
	w.Operator.SetParameter("max_connections", strconv.Itoa(limit))
	return lowered
}

// rollingRestart checks that all instances restart, one at a time, and the master last or first (protocol.md S25).
func rollingRestart(n *faults.Nemesis) {
	w := n.World
	masterTurn := len(standbys(w))
	count, restarted := masterTurn+1, map[string]bool{}
	if changeLimit(n) {
		masterTurn = 0
	}

	for turn := range count {
		announced := w.Events.Next(func(e world.Event) bool {
			return e.Kind == world.DowntimeAnnounced && !restarted[e.Keeper]
		})
		select {
		case <-time.After(time.Minute):
			n.Check.Failf(invariants.Convergence, "only %v have restarted", restarted)
			return
		case e := <-announced:
			if (e.Keeper == w.MasterKeeper()) != (turn == masterTurn) {
				n.Check.Failf(invariants.Convergence, "%s restarts after %v", e.Keeper, restarted)
			}
			for keeper := range restarted {
				if w.ClusterData().DBOf(keeper).Status.RestartDue || !w.Host(keeper).Instance.State().Ready {
					n.Check.Failf(invariants.Convergence, "%s restarts before %s is back", e.Keeper, keeper)
				}
			}
			restarted[e.Keeper] = true
		}
	}
	awaitRestarts(n)
}

// masterDiesDuringStuckRestart kills the master while a full disk keeps one standby from applying a parameter.
func masterDiesDuringStuckRestart(n *faults.Nemesis) {
	w, master := n.World, n.World.Master()
	_, other := candidateAndOther(w)
	defer awaitRestarts(n)
	defer allowFailover(n)()
	defer n.DegradeDisk(other, cluster.DiskFull)()

	changeLimit(n)
	n.Check.Eventually(invariants.Convergence, "a change of a limit", func() error {
		if cd := w.ClusterData(); cd.Cluster.Status.Restart.Awaited != cd.DBOf(other.Name).UID {
			return fmt.Errorf("the restart doesn't wait for %s", other.Name)
		}
		return nil
	})

	defer n.Kill(master)()
	n.KillPostgres(master, true)
	if !awaitFailover(n, master, w.Config.RecoveryTimeout) {
		n.Check.Failf(invariants.Recovery, "the standby that waits for its restart is not elected")
	}
}

func awaitRestarts(n *faults.Nemesis) {
	n.Check.Eventually(invariants.Convergence, "a rolling restart", func() error {
		if state := n.World.ClusterData().Cluster.Status.Restart; state != (cluster.RollingRestart{}) {
			return fmt.Errorf("it has not ended: %+v", state)
		}
		return nil
	})
}

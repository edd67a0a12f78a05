package plan

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"stolon/internal/cluster"
)

// One standby is faulty for good, and the others suffer random faults for a while. When these have
// recovered, clients must be able to commit: the sentinel must not wait for the faulty one.
func TestCommitsContinueDespiteAPermanentlyFaultyStandby(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			script, faulty := randomScript(rand.New(rand.NewPCG(seed, 1)))
			w := newWorld(t)
			transcript := w.run(script)

			var needed string
			if i := strings.LastIndex(transcript, "one of these keepers must return: "); i >= 0 {
				needed, _, _ = strings.Cut(transcript[i:], ".")
			}
			master := w.cd.Master()
			if master.Spec.KeeperUID == faulty || strings.Contains(needed, faulty) {
				return // only it has every acknowledged commit
			}

			inSync := master.Status.SynchronousStandbys
			if !w.cd.IsMasterRouted() || len(inSync) == 0 || !cluster.SameSet(inSync, master.Spec.SynchronousStandbys) {
				t.Errorf("clients can't commit:\n%s----\n%s", script, w.run("show"))
			}
		})
	}
}

// randomScript returns a script of faults, all of which end except that of the faulty keeper.
func randomScript(r *rand.Rand) (script, faulty string) {
	var s strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&s, format+"\n", args...) }
	keepers := []string{"k1", "k2", "k3", "k4"}[:3+r.IntN(2)]
	pick := func() string { return keepers[r.IntN(len(keepers))] }

	add(`spec {"synchronousReplication":true,"maxSynchronousStandbys":%d}`, 1+r.IntN(2))
	add("keeper %s\nproxy p1 p2\ntick 12s", strings.Join(keepers, " "))
	faulty = pick()
	add("%s %s", []string{"partition", "unhealthy"}[r.IntN(2)], faulty)

	for range 2 + r.IntN(6) {
		k := pick()
		faults := []string{
			"silence " + k, "kill " + k, "hold " + k, "restart " + k, "failkeeper " + k, "new-leader", "switchover",
		}
		if k != faulty {
			faults = append(faults, "partition "+k, "unhealthy "+k, "unsilence "+k)
		}
		add("%s\ntick %ds", faults[r.IntN(len(faults))], 1+r.IntN(30))
	}

	for _, k := range keepers {
		add("unsilence %s\napply %[1]s", k)
		if k != faulty {
			add("reconnect %s\nhealthy %[1]s", k)
		}
	}
	add("tick 240s")
	return s.String(), faulty
}

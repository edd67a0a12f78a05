package plan

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"stolon/internal/cluster"
)

// One standby never reaches its master, or its instance never runs. Whatever happens to the others
// for a while, clients can write when these are well again: the sentinel must not wait for that one.
// Each seed is a subtest.
func TestCommitsGoOnBesideAStandbyThatIsNeverWell(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			script, sick := randomScript(rand.New(rand.NewPCG(seed, 1)))
			w := newWorld(t)
			said := w.play(script)
			m := w.cd.Master()
			needed := ""
			if i := strings.LastIndex(said, "one of these keepers must return: "); i >= 0 {
				needed, _, _ = strings.Cut(said[i:], ".")
			}
			if m.Spec.KeeperUID == sick || strings.Contains(needed, sick) {
				return // only it has every acknowledged commit
			}
			if known := m.Status.SynchronousStandbys; w.cd.Proxy.Spec.MasterDBUID != m.UID || len(known) == 0 || !cluster.SameSet(known, m.Spec.SynchronousStandbys) {
				w.show()
				t.Errorf("clients can't write:\n%s----\n%s", script, w.out.String())
			}
		})
	}
}

// randomScript returns a script of faults, all of which end except that of the sick keeper.
func randomScript(r *rand.Rand) (script, sick string) {
	var s strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&s, format+"\n", args...) }
	keepers := []string{"k1", "k2", "k3", "k4"}[:3+r.IntN(2)]
	pick := func() string { return keepers[r.IntN(len(keepers))] }
	add(`spec {"synchronousReplication":true,"maxSynchronousStandbys":%d}`, 1+r.IntN(2))
	add("keeper %s\nproxy p1 p2\ntick 12s", strings.Join(keepers, " "))
	sick = pick()
	add("%s %s", []string{"cut-off", "broken"}[r.IntN(2)], sick)
	for range 2 + r.IntN(6) {
		k := pick()
		faults := []string{"silence " + k, "dead " + k, "hold " + k, "restart " + k, "fail " + k, "newleader", "switchover"}
		if k != sick {
			faults = append(faults, "cut-off "+k, "broken "+k, "speak "+k)
		}
		add("%s\ntick %ds", faults[r.IntN(len(faults))], 1+r.IntN(30))
	}
	for _, k := range keepers {
		add("speak %s\napply %[1]s", k)
		if k != sick {
			add("reached %s\nwell %[1]s", k)
		}
	}
	add("tick 240s")
	return s.String(), sick
}

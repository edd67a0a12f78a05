package reconcile

import (
	"encoding/json"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/cluster/clustertest"
)

// FuzzNext changes one or two places in the cluster data of a converged cluster. Either validation rejects the result,
// or the keeper neither promotes its standby nor replaces data because of it.
func FuzzNext(f *testing.F) {
	for n := range 300 {
		f.Add(n%2 == 0, n/2, n, n*7, -1, 0)
	}
	f.Fuzz(func(t *testing.T, ofStandby bool, place, how, other, place2, how2 int) {
		in := masterInput()
		if ofStandby {
			in = standbyInput()
		}
		data, err := json.Marshal(in.Data)
		if err != nil {
			t.Fatal(err)
		}
		m, ok := clustertest.Mutate(data, place, how, other)
		second := m
		if ok && place2 >= 0 {
			second, ok = clustertest.Mutate(m.JSON, place2, how2, other)
		}
		var cd *cluster.ClusterData
		if !ok || json.Unmarshal(second.JSON, &cd) != nil || cd.Validate() != nil {
			return
		}
		in.Data = cd
		switch step := Next(in).(type) {
		case Promote, InitNew, Adopt, InitPITR, Resync:
			t.Errorf("%s, %s: %T: %s", m.Path, second.Path, step, step.Why())
		}
	})
}

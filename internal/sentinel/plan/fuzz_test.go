package plan

import (
	"bytes"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/cluster/clustertest"
	"stolon/internal/sentinel/detector"
	"stolon/internal/store"
)

// FuzzNext mutates one or two places in the data of a healthy cluster. Either the result is invalid, or
// the leader, old or new, neither promotes nor removes anything because of it.
func FuzzNext(f *testing.F) {
	worlds := map[bool]*world{false: newWorld(f), true: newWorld(f)}
	worlds[false].run(asyncCluster)
	worlds[true].run(syncCluster)
	for n := range 400 {
		f.Add(n%2 == 0, n%3 == 0, n/2, n, n*7, -1, 0)
	}

	f.Fuzz(func(t *testing.T, sync, newLeader bool, place, how, other, place2, how2 int) {
		in, state := worlds[sync].input(), worlds[sync].state
		if newLeader {
			state = detector.State{}
		}

		first, ok := clustertest.Mutate(mustMarshal(in.Data), place, how, other)
		second := first
		if ok && place2 >= 0 {
			second, ok = clustertest.Mutate(first.JSON, place2, how2, other)
		}
		if !ok {
			return
		}
		cd, err := store.DecodeClusterData(second.JSON)
		if err != nil || cd == nil || cd.Validate() != nil {
			return
		}

		in.Data = cd
		before := mustMarshal(cd)
		state.Observe(in.View, in.Now, true)
		d := Next(in, state)

		paths := first.Path + ", " + second.Path
		if !bytes.Equal(mustMarshal(cd), before) {
			t.Errorf("%s: the input was modified", paths)
		}
		if d.Data != nil && !isOperatorInput(first.Path) && !isOperatorInput(second.Path) {
			checkHarmless(t, paths, cd, d)
		}
	})
}

// isOperatorInput reports whether a change at that path is a legitimate way to ask for something.
func isOperatorInput(path string) bool {
	return strings.HasPrefix(path, "cluster.spec") || strings.HasSuffix(path, "forceFail")
}

func checkHarmless(t *testing.T, paths string, cd *cluster.ClusterData, d Decision) {
	t.Helper()
	if got, want := d.Data.Cluster.Status.Master, cd.Cluster.Status.Master; got != want {
		t.Errorf("%s: master %q became %q", paths, want, got)
	}
	for uid := range cd.DBs {
		if d.Data.DBs[uid] == nil {
			t.Errorf("%s: db %s was removed: %+v", paths, uid, d.Events)
		}
	}
	if err := d.Data.Validate(); err != nil {
		t.Errorf("%s: wrote invalid cluster data: %v", paths, err)
	}
}

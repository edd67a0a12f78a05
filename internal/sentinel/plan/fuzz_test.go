package plan

import (
	"encoding/json"
	"strings"
	"testing"

	"stolon/internal/cluster/clustertest"
	"stolon/internal/store"
)

// FuzzNext changes one or two places of a healthy cluster's data. Either no
// process acts on that, or the leading sentinel neither promotes nor removes
// anything because of it, whether it has led for long or only begins to.
func FuzzNext(f *testing.F) {
	worlds := map[bool]*world{}
	for _, sync := range []bool{false, true} {
		w := newWorld(f)
		if sync {
			w.spec(`{"synchronousReplication":true}`)
		}
		w.play("keeper k1 k2 k3\nproxy p1\ntick 30s")
		worlds[sync] = w
	}
	for n := range 400 {
		f.Add(n%2 == 0, n%3 == 0, n/2, n, n*7, -1, 0)
	}
	f.Fuzz(func(t *testing.T, sync, fresh bool, place, how, other, place2, how2 int) {
		w := worlds[sync]
		in := w.in()
		m, ok := clustertest.Mutate(store.Encode(in.Data), place, how, other)
		second := clustertest.Mutation{Path: m.Path, JSON: m.JSON}
		if ok && place2 >= 0 {
			second, ok = clustertest.Mutate(m.JSON, place2, how2, other)
		}
		if !ok {
			return
		}
		cd, err := store.DecodeClusterData(second.JSON)
		if err != nil || cd == nil || cd.Validate() != nil {
			return
		}
		// What an operator may wish for is no accident.
		wish := func(path string) bool {
			return strings.HasPrefix(path, "cluster.spec") || strings.HasSuffix(path, "forceFail")
		}
		mem := w.mem
		if fresh {
			mem = Memory{}
		}
		in.Data = cd
		before := store.Encode(cd)
		mem = Observe(mem, in.View, in.Now, true)
		d := Next(in, mem)
		if string(store.Encode(cd)) != string(before) {
			t.Errorf("%s, %s: the data was changed in place", m.Path, second.Path)
		}
		if d.Data == nil || wish(m.Path) || wish(second.Path) {
			return
		}
		if got, want := d.Data.Cluster.Status.Master, cd.Cluster.Status.Master; got != want {
			t.Errorf("%s, %s: master %q became %q", m.Path, second.Path, want, got)
		}
		for uid := range cd.DBs {
			if d.Data.DBs[uid] == nil {
				t.Errorf("%s, %s: db %s was removed: %s", m.Path, second.Path, uid, events(d))
			}
		}
		if err := d.Data.Validate(); err != nil {
			t.Errorf("%s, %s: wrote data that every process refuses: %v", m.Path, second.Path, err)
		}
	})
}

func events(d Decision) string {
	b, _ := json.Marshal(d.Events)
	return string(b)
}

package plan

import (
	"testing"
	"time"

	"stolon/internal/cluster"
)

// SENT-01, SENT-14: the cluster spec, with its defaults, reaches every DB in one new generation.
func TestSpecReachesEveryDB(t *testing.T) {
	type settings struct {
		requestTimeout          time.Duration
		maxStandbys, walSenders uint16
		rewind, synchronous     bool
		workMem, maxConnections string
	}
	w := newWorld(t)
	expect := func(want settings) {
		t.Helper()
		for uid, db := range w.cd.DBs {
			s := db.Spec
			got := settings{
				s.RequestTimeout.Duration, s.MaxStandbys, s.AdditionalWalSenders, s.UsePgrewind, s.SynchronousReplication,
				s.PGParameters["work_mem"], s.PGParameters["max_connections"],
			}
			if got != want {
				t.Errorf("db %s has %+v, want %+v", uid, got, want)
			}
		}
	}

	w.run("keeper k1 k2\nproxy p1\ntick 10s")
	before := w.cd.Clone()
	if len(before.DBs) != 2 {
		t.Fatalf("%d dbs, want 2", len(before.DBs))
	}
	expect(settings{requestTimeout: 10 * time.Second, maxStandbys: 20, walSenders: 5})

	w.run(`
		spec {"requestTimeout":"20s","maxStandbys":40,"additionalWalSenders":10,"usePgrewind":true}
		spec {"pgParameters":{"work_mem":"8MB","max_connections":"50"}}
		tick 1s`)
	expect(settings{20 * time.Second, 40, 10, true, false, "8MB", "50"})
	for uid, db := range w.cd.DBs {
		if was := before.DBs[uid].Generation; db.Generation != was+1 {
			t.Errorf("db %s: generation %d -> %d, want one more", uid, was, db.Generation)
		}
	}
}

func TestSpecReachesInitialMaster(t *testing.T) {
	w := newWorld(t)
	w.run(`
		spec {"maxStandbys":40,"synchronousReplication":true,"mergePgParameters":true,"pgParameters":{"work_mem":"8MB"}}
		keeper k1
		tick 2s`)

	spec := w.cd.Master().Spec
	if spec.InitMode != cluster.InitNew || spec.Role != cluster.RoleMaster {
		t.Errorf("init mode %q and role %q, want a new master", spec.InitMode, spec.Role)
	}
	if spec.MaxStandbys != 40 || spec.PGParameters["work_mem"] != "8MB" {
		t.Errorf("spec %+v lacks the cluster's settings", spec)
	}
}

package keeper

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// What PostgreSQL refuses never reaches a file that the next start would fail
// for; everything else does, and the keeper says what it left out until it is
// taken back.
func TestWhatPostgresRefusesIsLeftOutAndTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		change := func(params map[string]string, hba []string) {
			b.edit(func(cd *cluster.ClusterData) {
				db := cd.DBs["db1"]
				db.Generation++
				db.Spec.PGParameters, db.Spec.PGHBA = params, hba
			})
			settle(time.Second)
		}
		good := "host a a 10.0.0.0/8 md5"
		change(map[string]string{"work_mem": "8MB"}, []string{good})
		if p := b.info().Problems; len(p) > 0 {
			t.Errorf("problems without a cause: %q", p)
		}
		for _, crash := range []bool{false, true} {
			change(map[string]string{"work_mem": "9MB", "wrong": "1"}, []string{"host b b 10.0.0.0/8 md5", "wrong line ldapbindpasswd=\"s3cret word\""})
			if crash {
				b.pg.kill()
				settle(time.Second)
			}
			b.pg.set(func() {
				c := b.pg.config
				if _, ok := c.Parameters["wrong"]; ok || c.Parameters["work_mem"] != "9MB" || !slices.Contains(c.HBA, good) || strings.Contains(strings.Join(c.HBA, "\n"), "wrong line") {
					t.Errorf("crash %t: configured with %v, %q", crash, c.Parameters, c.HBA)
				}
			})
			i := b.info()
			said := problemTexts(i.Problems)
			if len(i.Problems) != 2 || !strings.Contains(said, "refuses wrong: unrecognized configuration parameter") || !strings.Contains(said, `refuses "wrong line ldapbindpasswd=..."`) {
				t.Errorf("crash %t: told %q", crash, i.Problems)
			}
			if st := i.PostgresState; !st.Healthy || st.Generation < 3 {
				t.Errorf("crash %t: reported %+v", crash, st)
			}
			change(nil, []string{good})
			if p := b.info().Problems; len(p) > 0 {
				t.Errorf("crash %t: still told when it is taken back: %q", crash, p)
			}
		}
	})
}

// A typo costs nothing but the change: the value that PostgreSQL accepted before stays in its
// file, also for a keeper that was started again, until PostgreSQL refuses that one too.
func TestTheAcceptedValueStaysInPlaceOfARefusedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		b.pg.set(func() { b.pg.typo = "BB" })
		change := func(params map[string]string) {
			b.edit(func(cd *cluster.ClusterData) {
				db := cd.DBs["db1"]
				db.Generation++
				db.Spec.PGParameters = params
			})
			settle(time.Second)
		}
		want := func(when, value, instead string) {
			t.Helper()
			b.pg.set(func() {
				if got := b.pg.config.Parameters["work_mem"]; !b.pg.look.Running || got != value {
					t.Errorf("%s: running: %t, with work_mem %q, want %q", when, b.pg.look.Running, got, value)
				}
			})
			if told := problemTexts(b.info().Problems); instead == "" && told != "" || !strings.Contains(told, instead) {
				t.Errorf("%s: told %q, want %q", when, told, instead)
			}
		}
		const left, stays = "; it is left out, as if it were not set", "; its last accepted value stays in use: "
		change(map[string]string{"work_mem": "7BB"})
		want("without one of before", "", left)
		change(map[string]string{"work_mem": "8MB"})
		want("corrected", "8MB", "")
		change(map[string]string{"work_mem": "9BB", "wrong": "1"})
		want("refused beside an unknown name", "8MB", stays+"8MB")
		b.pg.set(func() { b.pg.sample.PendingRestart = true })
		change(map[string]string{"work_mem": "10BB"})
		want("refused while a restart is due", "8MB", stays+"8MB")
		b.pg.set(func() { b.pg.sample.PendingRestart = false })
		again := func() {
			b.crash()
			b.pg.kill()
			b.edit(func(cd *cluster.ClusterData) {
				cd.Keepers["keeper1"].Status.BootUUID = fmt.Sprintf("boot%d", b.boots+1)
			})
			b.start()
			settle(20 * time.Second)
		}
		again()
		want("started again", "8MB", stays+"8MB")
		b.pg.set(func() { b.pg.typo = "B" }) // as a later version of PostgreSQL may
		again()
		want("started again with another PostgreSQL", "", left)
		change(nil)
		want("taken back", "", "")
		change(map[string]string{"work_mem": "11BB"})
		want("set anew", "", left)
	})
}

// A mistake in the first pgHBA of a cluster locks out nobody who could connect before.
func TestAWrongFirstPgHBALeavesTheUsualLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer func() { b.stop() }()
		settle(time.Second)
		var usual []string
		b.pg.set(func() { usual = b.pg.config.HBA })
		b.edit(func(cd *cluster.ClusterData) {
			cd.DBs["db1"].Generation++
			cd.DBs["db1"].Spec.PGHBA = []string{"host a a 10.0.0.0/8 md5", "wrong line"}
		})
		for _, restarted := range []bool{false, true} {
			if restarted {
				b.stop()
				b.start()
				b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
			}
			settle(10 * time.Second)
			b.pg.set(func() {
				if !slices.Equal(b.pg.config.HBA, usual) {
					t.Errorf("keeper restarted %t: pg_hba.conf has %q, want %q", restarted, b.pg.config.HBA, usual)
				}
			})
			if p := b.info().Problems; len(p) != 1 || !strings.Contains(p[0].Text, "the previous pgHBA stays in effect") {
				t.Errorf("keeper restarted %t: told %q", restarted, p)
			}
		}
	})
}

// What PostgreSQL took for a former cluster isn't used for the one that replaces it.
func TestAnotherClusterGetsNothingThatWasAcceptedBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		b.pg.set(func() { b.pg.typo = "BB" })
		b.edit(func(cd *cluster.ClusterData) {
			db := cd.DBs["db1"]
			db.Generation++
			db.Spec.PGParameters, db.Spec.PGHBA = map[string]string{"work_mem": "8MB"}, []string{"host old"}
		})
		settle(time.Second)
		b.put(b.client.ExtKey(cluster.ExtInit), `{"clusterUID":"cluster2","givenUp":[{"clusterUID":"cluster1"}]}`)
		b.edit(func(cd *cluster.ClusterData) {
			cd.Cluster.UID, cd.Cluster.Status = "cluster2", cluster.ClusterStatus{Phase: cluster.Initializing, Master: "db9"}
			delete(cd.DBs, "db1")
			spec := master()
			spec.KeeperUID, spec.PGParameters, spec.PGHBA = "keeper1", map[string]string{"work_mem": "9BB"}, []string{"host new", "wrong line"}
			cd.DBs["db9"] = &cluster.DB{UID: "db9", Generation: 1, Spec: spec}
			cd.Proxy.Spec.MasterDBUID = ""
		})
		settle(time.Minute)
		b.pg.set(func() {
			value, set := b.pg.config.Parameters["work_mem"]
			if hba := b.pg.config.HBA; !b.pg.look.Running || set || slices.Contains(hba, "host old") || !slices.Contains(hba, "host new") {
				t.Errorf("running: %t, with work_mem %q and %q", b.pg.look.Running, value, hba)
			}
		})
	})
}

// A value that only a start shows to be none keeps nobody down: PostgreSQL starts again
// with the one that it ran with, which is told until another one is asked for.
func TestAStartGoesBackToTheValuesOfBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		ask := func(value, inForce string) {
			b.pg.set(func() {
				b.pg.pending, b.pg.sample.PendingRestart = map[string]string{"shared_buffers": inForce}, inForce != ""
			})
			b.edit(func(cd *cluster.ClusterData) {
				db := cd.DBs["db1"]
				db.Generation++
				db.Spec.PGParameters = map[string]string{"shared_buffers": value, "work_mem": "8MB"}
			})
			settle(20 * time.Second)
		}
		ask(tooMuch, "16384")
		for range 2 {
			b.pg.kill()
			settle(20 * time.Second)
			b.pg.set(func() {
				if got := b.pg.config.Parameters; !b.pg.look.Running || got["shared_buffers"] != "16384" || got["work_mem"] != "8MB" {
					t.Errorf("running: %t, with %v", b.pg.look.Running, got)
				}
			})
			i := b.info()
			if len(i.Problems) != 1 || !strings.Contains(i.Problems[0].Text, "did not start with the change of shared_buffers") || !i.PostgresState.Reverted {
				t.Errorf("told %q, reverted: %t", i.Problems, i.PostgresState.Reverted)
			}
		}
		b.pg.set(func() { b.pg.sample.PendingRestart = false })
		b.pg.took()
		b.crash()
		b.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		b.start()
		settle(20 * time.Second)
		if got := b.pg.config.Parameters["shared_buffers"]; got != "16384" || !b.info().PostgresState.Reverted {
			t.Errorf("a keeper that crashed has given the instance that runs %s", got)
		}
		ask("1GB", "16384")
		b.pg.kill()
		settle(20 * time.Second)
		if i := b.info(); len(i.Problems) > 0 || i.PostgresState.Reverted || b.pg.config.Parameters["shared_buffers"] != "1GB" {
			t.Errorf("with another value: told %q, configured with %v", i.Problems, b.pg.config.Parameters)
		}
	})
}

// problemTexts returns the texts of the problems, one per line.
func problemTexts(problems []event.Problem) string {
	var texts []string
	for _, p := range problems {
		texts = append(texts, p.Text)
	}
	return strings.Join(texts, "\n")
}

func problemCodes(problems []event.Problem) []event.Code {
	var codes []event.Code
	for _, p := range problems {
		codes = append(codes, p.Code)
	}
	return codes
}

package keeper

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// A setting that PostgreSQL rejects never stays in a file, where it would make the next start fail. All others do. The
// keeper reports the rejected ones until they are removed from the spec.
func TestRejectedSettingsAreOmittedAndReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		change := func(params map[string]string, hba []string) {
			h.edit(func(cd *cluster.ClusterData) {
				db := cd.DBs["db1"]
				db.Generation++
				db.Spec.PGParameters, db.Spec.PGHBA = params, hba
			})
			synctest.Sleep(time.Second)
		}
		good := "host a a 10.0.0.0/8 md5"
		change(map[string]string{"work_mem": "8MB"}, []string{good})
		if p := h.info().Problems; len(p) > 0 {
			t.Errorf("initial problems = %q, want none", p)
		}
		for _, crash := range []bool{false, true} {
			change(map[string]string{"work_mem": "9MB", "wrong": "1"},
				[]string{"host b b 10.0.0.0/8 md5", "wrong line ldapbindpasswd=\"s3cret word\""})
			if crash {
				h.pg.kill()
				synctest.Sleep(time.Second)
			}
			inEffect := good
			if crash {
				inEffect = "host b b 10.0.0.0/8 md5"
			}
			h.pg.set(func() {
				c := h.pg.config
				_, hasInvalid := c.Parameters["wrong"]
				hasInvalid = hasInvalid || strings.Contains(strings.Join(c.HBA, " "), "wrong line")
				if hasInvalid || c.Parameters["work_mem"] != "9MB" || !slices.Contains(c.HBA, inEffect) {
					t.Errorf("crash %t: configured with %v, %q", crash, c.Parameters, c.HBA)
				}
			})
			i := h.info()
			said := problemTexts(i.Problems)
			if len(i.Problems) != 2 || !strings.Contains(said, "refuses wrong: unrecognized configuration parameter") ||
				!strings.Contains(said, `refuses "wrong line ldapbindpasswd=..."`) {
				t.Errorf("crash %t: problems = %q", crash, i.Problems)
			}
			if st := i.PostgresState; !st.Healthy || st.Generation < 3 {
				t.Errorf("crash %t: reported %+v", crash, st)
			}
			change(nil, []string{good})
			if p := h.info().Problems; len(p) > 0 {
				t.Errorf("crash %t: problems after the correction = %q", crash, p)
			}
		}
	})
}

// After a typo, the last accepted value stays in use, even across a restart of the keeper, until PostgreSQL rejects
// that value too.
func TestRejectedParameterFallsBackToLastGoodValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		h.pg.set(func() { h.pg.typo = "BB" })
		change := func(params map[string]string) {
			h.edit(func(cd *cluster.ClusterData) {
				db := cd.DBs["db1"]
				db.Generation++
				db.Spec.PGParameters = params
			})
			synctest.Sleep(time.Second)
		}
		want := func(when, value, instead string) {
			t.Helper()
			h.pg.set(func() {
				if got := h.pg.config.Parameters["work_mem"]; !h.pg.dataDir.Running || got != value {
					t.Errorf("%s: running: %t, with work_mem %q, want %q", when, h.pg.dataDir.Running, got, value)
				}
			})
			reported := problemTexts(h.info().Problems)
			if (instead == "" && reported != "") || !strings.Contains(reported, instead) {
				t.Errorf("%s: problems = %q, want %q", when, reported, instead)
			}
		}
		const left, stays = "; it is left out, as if it were not set", "; its last accepted value stays in use: "
		change(map[string]string{"work_mem": "7BB"})
		want("without a previous value", "", left)
		change(map[string]string{"work_mem": "8MB"})
		want("corrected", "8MB", "")
		change(map[string]string{"work_mem": "9BB", "wrong": "1"})
		want("rejected together with an unknown name", "8MB", stays+"8MB")
		h.pg.set(func() { h.pg.sample.PendingRestart = true })
		change(map[string]string{"work_mem": "10BB"})
		want("rejected while a restart is pending", "8MB", stays+"8MB")
		h.pg.set(func() { h.pg.sample.PendingRestart = false })
		again := func() {
			h.crash()
			h.pg.kill()
			h.edit(func(cd *cluster.ClusterData) {
				cd.Keepers["keeper1"].Status.BootUUID = fmt.Sprintf("boot%d", h.boots+1)
			})
			h.start()
			synctest.Sleep(20 * time.Second)
		}
		again()
		want("started again", "8MB", stays+"8MB")
		h.pg.set(func() { h.pg.typo = "B" }) // as a later version of PostgreSQL might
		again()
		want("restarted with another version of PostgreSQL", "", left)
		change(nil)
		want("removed", "", "")
		change(map[string]string{"work_mem": "11BB"})
		want("set again", "", left)
	})
}

// A mistake in a cluster's first pgHBA locks out nobody while the instance runs. After a start, the default lines would
// admit more than was asked.
func TestInvalidFirstPgHBAKeepsDefaultLinesOnlyUntilAStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer func() { h.stop() }()
		synctest.Sleep(time.Second)
		var usual []string
		h.pg.set(func() { usual = h.pg.config.HBA })
		h.edit(func(cd *cluster.ClusterData) {
			cd.DBs["db1"].Generation++
			cd.DBs["db1"].Spec.PGHBA = []string{"host a a 10.0.0.0/8 md5", "wrong line"}
		})
		for _, restarted := range []bool{false, true} {
			if restarted {
				h.stop()
				h.start()
				h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
			}
			synctest.Sleep(10 * time.Second)
			h.pg.set(func() {
				got := h.pg.config.HBA
				admitsAll := slices.Contains(got, "host all all 0.0.0.0/0 md5")
				if admitsAll == restarted || slices.Contains(got, "host a a 10.0.0.0/8 md5") != restarted {
					t.Errorf("keeper restarted %t: pg_hba.conf has %q, and had %q", restarted, got, usual)
				}
			})
			want := "; the previous pgHBA stays in effect"
			if restarted {
				want = "; only the lines before it are in effect"
			}
			if p := h.info().Problems; len(p) != 1 || !strings.Contains(p[0].Text, want) {
				t.Errorf("keeper restarted %t: problems = %q", restarted, p)
			}
		}
	})
}

// The settings that PostgreSQL accepted for one cluster are no fallback for the cluster that replaces it.
func TestLastGoodValuesAreNotUsedForAnotherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		h.pg.set(func() { h.pg.typo = "BB" })
		h.edit(func(cd *cluster.ClusterData) {
			db := cd.DBs["db1"]
			db.Generation++
			db.Spec.PGParameters, db.Spec.PGHBA = map[string]string{"work_mem": "8MB"}, []string{"host old"}
		})
		synctest.Sleep(time.Second)
		h.put(h.client.Raw().ExtKey(store.ExtInit), `{"clusterUID":"cluster2","discardable":[{"clusterUID":"cluster1"}]}`)
		h.edit(func(cd *cluster.ClusterData) {
			cd.Cluster.UID, cd.Cluster.Status = "cluster2", cluster.ClusterStatus{Phase: cluster.Initializing, Master: "db9"}
			delete(cd.DBs, "db1")
			spec := master()
			spec.KeeperUID = "keeper1"
			spec.PGParameters = map[string]string{"work_mem": "9BB"}
			spec.PGHBA = []string{"host new", "wrong line"}
			cd.DBs["db9"] = &cluster.DB{UID: "db9", Generation: 1, Spec: spec}
			cd.Proxy.Spec.MasterDBUID = ""
		})
		synctest.Sleep(time.Minute)
		h.pg.set(func() {
			value, set := h.pg.config.Parameters["work_mem"]
			hba := h.pg.config.HBA
			inherited := set || slices.Contains(hba, "host old")
			if !h.pg.dataDir.Running || inherited || !slices.Contains(hba, "host new") {
				t.Errorf("running: %t, with work_mem %q and %q", h.pg.dataDir.Running, value, hba)
			}
		})
	})
}

// If a value makes the start fail, PostgreSQL is started with the value that it last ran with. That is reported until
// the spec has another value.
func TestFailedStartRevertsParameters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		setSharedBuffers := func(value, inEffect string) {
			h.pg.set(func() {
				h.pg.pending, h.pg.sample.PendingRestart = map[string]string{"shared_buffers": inEffect}, inEffect != ""
			})
			h.edit(func(cd *cluster.ClusterData) {
				db := cd.DBs["db1"]
				db.Generation++
				db.Spec.PGParameters = map[string]string{"shared_buffers": value, "work_mem": "8MB"}
			})
			synctest.Sleep(20 * time.Second)
		}
		setSharedBuffers(tooLarge, "16384")
		for range 2 {
			h.pg.kill()
			synctest.Sleep(20 * time.Second)
			h.pg.set(func() {
				if got := h.pg.config.Parameters; !h.pg.dataDir.Running || got["shared_buffers"] != "16384" ||
					got["work_mem"] != "8MB" {
					t.Errorf("running: %t, with %v", h.pg.dataDir.Running, got)
				}
			})
			i := h.info()
			if len(i.Problems) != 1 || !strings.Contains(i.Problems[0].Text,
				"did not start with the change of shared_buffers") || !i.PostgresState.Reverted {
				t.Errorf("problems = %q, reverted: %t", i.Problems, i.PostgresState.Reverted)
			}
		}
		h.pg.set(func() { h.pg.sample.PendingRestart = false })
		h.pg.takeCalls()
		h.crash()
		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		h.start()
		synctest.Sleep(20 * time.Second)
		if got := h.pg.config.Parameters["shared_buffers"]; got != "16384" || !h.info().PostgresState.Reverted {
			t.Errorf("after a crash of the keeper, the running instance was given %s", got)
		}
		setSharedBuffers("1GB", "16384")
		h.pg.kill()
		synctest.Sleep(20 * time.Second)
		if i := h.info(); len(i.Problems) > 0 || i.PostgresState.Reverted ||
			h.pg.config.Parameters["shared_buffers"] != "1GB" {
			t.Errorf("with another value: problems = %q, configured with %v", i.Problems, h.pg.config.Parameters)
		}
	})
}

func TestRejectedLineOfTheKeeperIsNotTakenForTheUsers(t *testing.T) {
	for _, hba := range [][]string{{}, {"host a a 10.0.0.0/8 md5"}} {
		synctest.Test(t, func(t *testing.T) {
			h := running(t, nil)
			defer h.stop()
			h.pg.set(func() { h.pg.invalidHBA = "local postgres postgres md5" })
			h.edit(func(cd *cluster.ClusterData) {
				cd.DBs["db1"].Generation++
				cd.DBs["db1"].Spec.PGHBA = hba
			})
			synctest.Sleep(10 * time.Second)

			const want = `the keeper's own line "local postgres postgres md5"`
			if p := h.info().Problems; len(p) != 1 || !strings.Contains(p[0].Text, want) {
				t.Errorf("pgHBA %q: problems = %q, want one with %s", hba, p, want)
			}
		})
	}
}

// pg_ident.conf gets only lines that PostgreSQL accepts, and is restored only if the operator has removed pgIdent.
func TestPgIdentGetsOnlyValidLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		for _, tt := range []struct {
			name             string
			lines, written   []string
			removed, refused bool
		}{
			{name: "invalid from the start", lines: []string{"m /( app"}, written: []string{}, refused: true},
			{name: "valid", lines: []string{"m /^web app"}, written: []string{"m /^web app"}},
			{
				name: "invalid before a valid one", lines: []string{"m /(web app", "m batch app"},
				written: []string{"m batch app"}, refused: true,
			},
			{name: "empty", lines: []string{}, written: []string{}},
			{name: "dropped by 0.17"},
			{name: "removed", removed: true},
		} {
			h.edit(func(cd *cluster.ClusterData) {
				db := cd.DBs["db1"]
				db.Generation++
				db.Spec.PGIdent, db.Spec.PGIdentRemoved = tt.lines, tt.removed
			})
			synctest.Sleep(time.Second)

			h.pg.set(func() {
				got := h.pg.config.Ident
				written := strings.Split(strings.TrimSpace(got.Text), "\n")[1:] // after the header
				if (got.Text == "") != (tt.written == nil) || !slices.Equal(written, tt.written) || got.Restore != tt.removed {
					t.Errorf("%s: got %+v, want the lines %q, restored %t", tt.name, got, tt.written, tt.removed)
				}
			})
			info := h.info()
			if refused := len(info.Problems) > 0; refused != tt.refused || !info.PostgresState.Healthy {
				t.Errorf("%s: got problems %q and state %+v, want refused %t", tt.name, info.Problems, info.PostgresState,
					tt.refused)
			}
		}
	})
}

package keeper

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
)

// roleLines lists the requested roles that were logged, each with the followed DB.
func (h *harness) roleLines() string {
	var out []string
	for _, e := range h.logs.FilterMessageSnippet("our db requested role is ").All() {
		role, _ := strings.CutPrefix(e.Message, "our db requested role is ")
		if f := e.ContextMap()["followedDB"]; f != nil {
			role += fmt.Sprint(" of ", f)
		}
		out = append(out, role)
	}
	return strings.Join(out, ", ")
}

func TestRequestedRoleIsLoggedAsBy017(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		synctest.Sleep(10 * time.Minute)
		if got := h.roleLines(); got != "master" {
			t.Errorf("logged %s, want master once", got)
		}
		if n := h.logs.FilterMessage("already master").Len(); n != 1 {
			t.Errorf("logged %d times that it is already master, want 1", n)
		}
		h.edit(func(cd *cluster.ClusterData) {
			cd.Keepers["keeper2"] = &cluster.Keeper{UID: "keeper2"}
			cd.DBs["db2"] = &cluster.DB{
				UID:        "db2",
				Generation: 1,
				Spec:       &cluster.DBSpec{KeeperUID: "keeper2", Role: cluster.RoleMaster, InitMode: cluster.InitNone},
			}
			cd.Cluster.Status.Master, cd.Proxy.Spec.MasterDBUID = "db2", "db2"
		})
		synctest.Sleep(10 * time.Second)
		if got := h.roleLines(); got != "master, standby" {
			t.Errorf("a replaced master logged %s", got)
		}
		h.edit(func(cd *cluster.ClusterData) { delete(cd.DBs, "db1") })
		synctest.Sleep(10 * time.Second)
		if n := h.logs.FilterLevelExact(zap.InfoLevel).FilterMessage("no db assigned").Len(); n != 1 {
			t.Errorf("logged %d times that there is no db, want 1", n)
		}
	})
}

func TestUnchangedConfigurationIsLoggedOnceAfterEachChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		check := func(when string, want int) {
			t.Helper()
			synctest.Sleep(10 * time.Minute)
			for _, message := range []string{"postgres parameters not changed", "postgres hba entries not changed"} {
				if got := h.logs.FilterMessage(message).Len(); got != want {
					t.Errorf("%s: logged %q %d times, want %d", when, message, got, want)
				}
			}
		}
		check("after the start", 1)

		h.edit(func(cd *cluster.ClusterData) {
			cd.DBs["db1"].Spec.PGParameters = map[string]string{"work_mem": "8MB"}
			cd.DBs["db1"].Generation++
		})
		check("after a change of parameters", 2)

		h.edit(func(cd *cluster.ClusterData) {
			cd.DBs["db1"].Spec.PGHBA = []string{"host all all 10.0.0.0/8 md5"}
			cd.DBs["db1"].Generation++
		})
		check("after a change of rules", 3)
	})
}

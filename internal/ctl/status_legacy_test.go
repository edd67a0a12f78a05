package ctl

import (
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
)

func TestStatusShowsInconsistentData(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	cd := f.data()
	master := cd.Cluster.Status.Master
	cd.Keepers["later"] = &cluster.Keeper{UID: "later"}
	cd.Keepers["new"] = &cluster.Keeper{UID: "new"}
	cd.DBs["new"] = &cluster.DB{
		UID: "new", Generation: 1, Spec: &cluster.DBSpec{
			KeeperUID: "new", InitMode: cluster.InitNone, Role: cluster.RoleMaster, Followers: []string{master},
		},
	}
	cd.DBs[master].Spec.Followers = []string{"gone", "new", master}
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
	f.put(f.store.Raw().KeeperKey("bad"), "{")
	out := f.mustRun("", "status")
	for _, want := range []string{
		"\nlater\tfalse\t(no db assigned)\tfalse\t0\t0\t\n", "\nnew\tfalse\t(unknown)\tfalse\t1\t0\t\n",
		"keeper1 (master)\n└─new\n\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("status printed\n%s\nwithout %q", out, want)
		}
	}
	cd.Cluster.Status.Master = "gone"
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
	out = f.mustRun("", "status")
	for _, want := range []string{
		"\nNo cluster available\n",
		`the cluster data can't be used: cluster.status.master: is "gone", which is none of the dbs; `,
	} {
		if !strings.Contains(out, want) {
			t.Errorf("status with a dangling master printed\n%s\nwithout %q", out, want)
		}
	}
}

// Text from the store can neither move the cursor nor forge lines.
func TestStatusEscapesControlCharacters(t *testing.T) {
	const odd = "k\x1b[2J\nkeeper9"
	f := newFixture(t)
	f.load("async")
	cd := f.data()
	cd.Keepers[odd] = &cluster.Keeper{UID: odd}
	cd.Master().Spec.KeeperUID = odd
	for _, db := range cd.DBs {
		db.Status.ListenAddress = odd
	}
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
	out := f.mustRun("", "status")
	if strings.Contains(out, "\x1b") || strings.Contains(out, "\nkeeper9") ||
		!strings.Contains(out, "\nk\\x1b[2J\\nkeeper9 (master)\n") {
		t.Errorf("status printed %q", out)
	}
}

func TestFollowerTreeIsIndented(t *testing.T) {
	db := func(keeper string, followers ...string) *cluster.DB {
		return &cluster.DB{Spec: &cluster.DBSpec{KeeperUID: keeper, Followers: followers}}
	}
	cd := &cluster.ClusterData{
		DBs: map[string]*cluster.DB{
			"a": db("ka", "b", "c"), "b": db("kb", "d"), "c": db("kc", "e"), "d": db("kd"), "e": db("ke"),
		},
	}
	var out strings.Builder
	writeFollowers(&out, cd, "a", "", map[string]bool{})
	if want := "├─kb\n│ └─kd\n└─kc\n  └─ke\n"; out.String() != want {
		t.Errorf("tree\n%s\nwant\n%s", out.String(), want)
	}
}

// A cluster that is used without proxies has no problem for monitoring that reads the
// formats of 0.17.
func TestLegacyStatusIgnoresAbsenceOfProxies(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	if _, err := f.store.Raw().Commit(t.Context(), nil, []kv.Op{
		{Key: f.store.Raw().ProxyKey("d7297857"), Delete: true},
	}); err != nil {
		t.Fatal(err)
	}
	if out := f.mustRun("", "status"); strings.Contains(out, "Problems") {
		t.Errorf("status printed %s", out)
	}
	if out := f.mustRun("", "status", "-f", "table"); !strings.Contains(out, "No proxy reports") {
		t.Errorf("status -f table printed %s", out)
	}
}

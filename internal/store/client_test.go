package store_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

func TestKeys(t *testing.T) {
	tests := []struct{ prefix, want string }{
		{"stolon/cluster", "stolon/cluster/main/"},
		{"/stolon//cluster/", "/stolon/cluster/main/"},
		{"./a/../b", "b/main/"},
		{"", "main/"},
	}
	for _, tt := range tests {
		if got := store.NewClient(nil, tt.prefix, "main").Base(); got != tt.want {
			t.Errorf("NewClient(%q, main).Base() = %q, want %q", tt.prefix, got, tt.want)
		}
	}
	c := store.NewClient(nil, "p", "c")
	for got, want := range map[string]string{
		c.ClusterDataKey():  "p/c/clusterdata",
		c.KeeperKey("k"):    "p/c/keepers/info/k",
		c.SentinelKey("s"):  "p/c/sentinels/info/s",
		c.ProxyKey("p"):     "p/c/proxies/info/p",
		c.ElectionKey():     "p/c/sentinel-leader",
		c.ExtKey("pings/k"): "p/c/ext/pings/k",
	} {
		if got != want {
			t.Errorf("key %q, want %q", got, want)
		}
	}
}

func client(hook memory.Hook) *store.Client {
	return store.NewClient(memory.New().Client("test", hook), "p", "c")
}

func put(t *testing.T, c *store.Client, key, value string) {
	t.Helper()
	if _, err := c.Commit(t.Context(), nil, []store.Op{{Key: key, Value: []byte(value)}}); err != nil {
		t.Fatal(err)
	}
}

// The parts of a process read the same cluster data many times.
func TestClusterDataIsDecodedOnce(t *testing.T) {
	c := client(nil)
	usable := `{"formatVersion":1,"cluster":{"spec":{"initMode":"new"},"status":{"phase":"initializing"}},"proxy":{}}`
	first, err := c.Usable([]byte(usable))
	if err != nil || first == nil {
		t.Fatalf("Usable(%s) = %v, %v", usable, first, err)
	}
	if again, _ := c.With(nil).Usable([]byte(usable)); again != first {
		t.Error("the same value was decoded twice")
	}
	for value, wrong := range map[string]string{
		`null`:                "",
		`{"formatVersion":1}`: "no cluster in the cluster data",
		`{"formatVersion":2}`: "unsupported cluster data format version 2",
		`{`:                   "decode cluster data: unexpected end of JSON input",
	} {
		cd, err := c.Usable([]byte(value))
		if cd != nil || err == nil && wrong != "" || err != nil && err.Error() != wrong {
			t.Errorf("Usable(%s) = %v, %v, want the error %q", value, cd, err, wrong)
		}
		st := c.Decode(store.Snapshot{KVs: []store.KV{{Key: c.ClusterDataKey(), Value: []byte(value)}}})
		if st.Unusable != err {
			t.Errorf("Decode of %s: Unusable = %v, want %v", value, st.Unusable, err)
		}
	}
}

func TestState(t *testing.T) {
	c := client(nil)
	put(t, c, c.ClusterDataKey(), `{"formatVersion":1}`)
	put(t, c, c.KeeperKey("k0"), `{"uid":"k0"}`)
	put(t, c, c.KeeperKey("k1"), `not JSON`)
	put(t, c, c.KeeperKey("k2"), `{}`)
	put(t, c, c.KeeperKey("k3"), `{"uid":"k0","bootUUID":"another"}`)
	put(t, c, c.ProxyKey("p0"), `{"UID":"p0","ProxyTimeout":15000000000}`)
	put(t, c, c.SentinelKey("s0"), `{"UID":"s0"}`)
	put(t, c, c.ExtKey("a/b"), `x`)
	put(t, c, c.ElectionKey()+"/1f", `s0`)
	put(t, c, "p/c2/clusterdata", `not ours`)

	st, err := c.State(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if st.Data == nil || st.DataErr != nil || st.DataRevision == 0 || st.Revision < st.DataRevision {
		t.Errorf("data = %v, %v at %d of %d", st.Data, st.DataErr, st.DataRevision, st.Revision)
	}
	if got := cluster.SortedKeys(st.Keepers); !slices.Equal(got, []string{"k0"}) || st.Keepers["k0"].BootUUID != "" {
		t.Errorf("keepers = %v, want k0 by its own key", got)
	}
	if got := st.Proxies["p0"].ProxyTimeout; got != 15*time.Second {
		t.Errorf("ProxyTimeout = %s", got)
	}
	if got := string(st.Ext["a/b"].Value); got != "x" {
		t.Errorf("ext a/b = %q", got)
	}
	if got := cluster.SortedKeys(st.Undecodable); !slices.Equal(got, []string{"p/c/keepers/info/k1", "p/c/keepers/info/k2", "p/c/keepers/info/k3"}) {
		t.Errorf("undecodable = %v, want the three bad infos only", got)
	}
	put(t, c, c.ClusterDataKey(), `{"formatVersion":7}`)
	st, err = c.State(t.Context())
	if _, ok := errors.AsType[*cluster.FormatError](st.DataErr); err != nil || st.Data != nil || !ok || len(st.Proxies) != 1 {
		t.Errorf("state with unusable data = %+v, %v, want the infos and the reason", st, err)
	}
}

func TestClusterData(t *testing.T) {
	c := client(nil)
	if cd, rev, err := c.ClusterData(t.Context()); cd != nil || rev != 0 || err != nil {
		t.Errorf("of an empty store = %v, %d, %v", cd, rev, err)
	}
	first := cluster.New("uid", &cluster.Spec{}, time.Time{})
	rev, err := c.PutClusterData(t.Context(), first, 0, nil, store.Op{Key: c.ExtKey("x"), Value: []byte("1")})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.PutClusterData(t.Context(), first, 0, nil); !errors.Is(err, store.ErrConflict) {
		t.Errorf("a second creation = %v, want ErrConflict", err)
	}
	if _, err := c.PutClusterData(t.Context(), first, rev, []store.Condition{{Key: c.ExtKey("x")}}); !errors.Is(err, store.ErrConflict) {
		t.Errorf("a failing further condition = %v, want ErrConflict", err)
	}
	cd, got, err := c.ClusterData(t.Context())
	if err != nil || got != rev || cd.Cluster.UID != "uid" {
		t.Errorf("ClusterData() = %+v, %d, %v, want what was written at %d", cd, got, err, rev)
	}
}

func TestUpdateEndsAtAnErrorOfEditOrStore(t *testing.T) {
	c := client(nil)
	put(t, c, c.ClusterDataKey(), `{"formatVersion":1}`)
	errNo := errors.New("no")
	if err := c.Update(t.Context(), func(*cluster.ClusterData) error { return errNo }); !errors.Is(err, errNo) {
		t.Errorf("Update() = %v, want edit's error", err)
	}
	down := client(func(_ context.Context, r memory.Request) error {
		if r.Kind == memory.Commit {
			return errNo
		}
		return nil
	})
	if err := down.Update(t.Context(), func(*cluster.ClusterData) error { return nil }); !errors.Is(err, errNo) {
		t.Errorf("Update() = %v, want the store's error", err)
	}
}

// The answer to a request for a switchover is lost. The operator hears of a failure,
// so no switchover may come of it.
func TestARequestWithoutAnAnswerIsWithdrawn(t *testing.T) {
	lost := errors.New("no answer")
	c := client(func(_ context.Context, r memory.Request) error {
		if r.Kind == memory.Commit && r.Stage == memory.After {
			return lost
		}
		return nil
	})
	if _, err := c.Submit(t.Context(), cluster.Operation{ID: "1", Kind: cluster.OpSwitchover}); !errors.Is(err, store.ErrNoSentinel) {
		t.Errorf("error %v, want %v", err, store.ErrNoSentinel)
	}
	if _, err := c.Commit(t.Context(), nil, []store.Op{{Key: c.SentinelKey("s"), Value: []byte("{}")}}); !errors.Is(err, lost) {
		t.Fatal(err)
	}
	if _, err := c.Submit(t.Context(), cluster.Operation{ID: "1", Kind: cluster.OpSwitchover}); !errors.Is(err, lost) {
		t.Errorf("error %v, want %v", err, lost)
	}
	if kv, err := c.Get(t.Context(), c.OperationKey(cluster.OpSwitchover)); kv != nil || err != nil {
		t.Errorf("the request is still there: %v, %v", kv, err)
	}
}

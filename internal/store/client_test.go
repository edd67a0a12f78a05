package store_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/kvtest"
	"stolon/internal/store/kv/memory"
)

func client(hook memory.Hook) *store.Client {
	return store.NewClient(memory.New().Client("test", hook), "p", "c")
}

func put(t *testing.T, c *store.Client, key, value string) {
	t.Helper()
	kvtest.Put(t, c.Raw(), key, value)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestKeys(t *testing.T) {
	for prefix, want := range map[string]string{
		"stolon/cluster":    "stolon/cluster/main/",
		"/stolon//cluster/": "/stolon/cluster/main/",
		"./a/../b":          "b/main/",
		"":                  "main/",
	} {
		if got := store.NewClient(nil, prefix, "main").Raw().Base(); got != want {
			t.Errorf("base for the prefix %q = %q, want %q", prefix, got, want)
		}
	}

	raw := store.NewClient(nil, "p", "c").Raw()
	for got, want := range map[string]string{
		raw.ClusterDataKey():      "p/c/clusterdata",
		raw.KeeperKey("k"):        "p/c/keepers/info/k",
		raw.SentinelKey("s"):      "p/c/sentinels/info/s",
		raw.ProxyKey("p"):         "p/c/proxies/info/p",
		raw.ElectionKey():         "p/c/sentinel-leader",
		raw.ExtKey("withdrawn/k"): "p/c/ext/withdrawn/k",
	} {
		if got != want {
			t.Errorf("key = %q, want %q", got, want)
		}
	}
}

func TestClusterDataIsDecodedOnce(t *testing.T) {
	c := client(nil)
	put(t, c, c.Raw().ClusterDataKey(),
		`{"formatVersion":1,"cluster":{"spec":{"initMode":"new"},"status":{"phase":"initializing"}},"proxy":{}}`)

	first, err := c.DataRecord().Get(t.Context())
	if err != nil || first.Value == nil {
		t.Fatalf("Get() = %+v, %v, want cluster data", first, err)
	}
	if again, _ := c.With(c.Raw()).DataRecord().Get(t.Context()); again.Value != first.Value {
		t.Error("the same value was decoded twice")
	}
}

func TestUnusableClusterData(t *testing.T) {
	c := client(nil)
	for value, want := range map[string]string{
		`null`:                "<nil>",
		`{"formatVersion":1}`: "no cluster in the cluster data",
		`{"formatVersion":2}`: "unsupported cluster data format version 2",
		`{`:                   "decode cluster data: unexpected end of JSON input",
	} {
		put(t, c, c.Raw().ClusterDataKey(), value)
		got, err := c.DataRecord().Get(t.Context())
		must(t, err)
		if got.Value != nil || fmt.Sprint(got.Unusable) != want {
			t.Errorf("Get() of %s = %+v, want no value and the error %q", value, got, want)
		}
		if st := readState(t, c); !errors.Is(st.Unusable, got.Unusable) {
			t.Errorf("State().Unusable of %s = %v, want %v", value, st.Unusable, got.Unusable)
		}
	}
}

// Go decodes some times that it can't encode. A leader that accepted one would panic when it writes its next election.
func TestValuesThatCannotBeEncodedAreUndecodable(t *testing.T) {
	for offset, valid := range map[string]bool{"+23:00": true, "+24:00": false, "-24:00": false} {
		at := `"2027-01-01T00:00:00` + offset + `"`
		c := client(nil)
		raw := c.Raw()
		put(t, c, raw.ClusterDataKey(), `{"formatVersion":1}`)
		put(t, c, raw.KeeperKey("k"), `{"uid":"k","published":`+at+`}`)
		put(t, c, raw.ProxyKey("p"), `{"UID":"p","published":`+at+`}`)

		st := readState(t, c)
		_, dataErr := store.DecodeClusterData([]byte(`{"formatVersion":1,"changeTime":` + at + `}`))
		for value, decoded := range map[string]bool{
			"keeper info":  len(st.Keepers) == 1,
			"proxy info":   len(st.Proxies) == 1,
			"history":      cluster.ParseHistory([]byte(`[{"time":`+at+`}]`)) != nil,
			"cluster data": dataErr == nil,
		} {
			if decoded != valid {
				t.Errorf("%s with the offset %s: decoded = %t, want %t", value, offset, decoded, valid)
			}
		}
		if dataErr != nil && !strings.Contains(dataErr.Error(), "changeTime") {
			t.Errorf("error = %v, want it to name changeTime", dataErr)
		}
	}
}

func TestState(t *testing.T) {
	c := client(nil)
	raw := c.Raw()
	put(t, c, raw.ClusterDataKey(), `{"formatVersion":1}`)
	put(t, c, raw.KeeperKey("k0"), `{"uid":"k0"}`)
	put(t, c, raw.KeeperKey("k1"), `not JSON`)
	put(t, c, raw.KeeperKey("k2"), `{}`)
	put(t, c, raw.KeeperKey("k3"), `{"uid":"k0","bootUUID":"another"}`)
	put(t, c, raw.ProxyKey("p0"), `{"UID":"p0","ProxyTimeout":15000000000}`)
	put(t, c, raw.SentinelKey("s0"), `{"UID":"s0"}`)
	put(t, c, raw.ExtKey("a/b"), `x`)
	put(t, c, raw.ElectionKey()+"/1f", `s0`)
	put(t, c, "p/c2/clusterdata", `of another cluster`)

	st := readState(t, c)
	if st.Data == nil || st.DataErr != nil {
		t.Errorf("data = %v, %v, want it decoded", st.Data, st.DataErr)
	}
	if st.DataRevision == 0 || st.Revision < st.DataRevision {
		t.Errorf("the data has revision %d, the store %d", st.DataRevision, st.Revision)
	}
	if got := cluster.SortedKeys(st.Keepers); !slices.Equal(got, []string{"k0"}) || st.Keepers["k0"].BootUUID != "" {
		t.Errorf("keepers = %v, want k0 from its own key", got)
	}
	if got := st.Proxies["p0"].ProxyTimeout; got != 15*time.Second {
		t.Errorf("ProxyTimeout = %s, want 15s", got)
	}
	if got := string(c.Dump(st)["ext/a/b"]); got != "x" {
		t.Errorf("dump of an unknown key = %q, want x", got)
	}
	undecodable := []string{raw.KeeperKey("k1"), raw.KeeperKey("k2"), raw.KeeperKey("k3")}
	if got := cluster.SortedKeys(st.Undecodable); !slices.Equal(got, undecodable) {
		t.Errorf("undecodable = %v, want %v", got, undecodable)
	}

	put(t, c, raw.ClusterDataKey(), `{"formatVersion":7}`)
	st = readState(t, c)
	if _, ok := errors.AsType[*cluster.FormatError](st.DataErr); !ok || st.Data != nil || len(st.Proxies) != 1 {
		t.Errorf("state with undecodable data = %+v, want the infos and a FormatError", st)
	}
}

func TestPutClusterData(t *testing.T) {
	c := client(nil)
	if cd, revision, err := c.ClusterData(t.Context()); cd != nil || revision != 0 || err != nil {
		t.Errorf("ClusterData() of an empty store = %v, %d, %v, want nothing", cd, revision, err)
	}

	first := cluster.New("uid", &cluster.Spec{}, time.Time{})
	written, err := c.PutClusterData(t.Context(), first, 0)
	must(t, err)
	_, err = c.PutClusterData(t.Context(), first, 0)
	kvtest.WantErr(t, "a second creation", err, store.ErrConflict)
	_, err = c.PutClusterData(t.Context(), first, written+1)
	kvtest.WantErr(t, "a write with another revision", err, store.ErrConflict)

	cd, revision, err := c.ClusterData(t.Context())
	if err != nil || revision != written || cd.Cluster.UID != "uid" {
		t.Errorf("ClusterData() = %+v, %d, %v, want what was written at %d", cd, revision, err, written)
	}
}

func TestUpdateReturnsErrorOfEditOrStore(t *testing.T) {
	failure := errors.New("failure")
	c := client(nil)
	put(t, c, c.Raw().ClusterDataKey(), `{"formatVersion":1}`)
	err := c.Update(t.Context(), func(*cluster.ClusterData) error { return failure })
	kvtest.WantErr(t, "Update() with a failing edit", err, failure)

	failing := client(func(_ context.Context, r memory.Request) error {
		if r.Kind == memory.Commit {
			return failure
		}
		return nil
	})
	err = failing.Update(t.Context(), func(*cluster.ClusterData) error { return nil })
	kvtest.WantErr(t, "Update() with a failing store", err, failure)
}

// The operator is told that the submission has failed, so the operation must not be executed.
func TestOperationIsWithdrawnAfterLostResponse(t *testing.T) {
	lost := errors.New("response lost")
	c := client(func(_ context.Context, r memory.Request) error {
		if r.Kind == memory.Commit && r.Stage == memory.After {
			return lost
		}
		return nil
	})
	raw := c.Raw()
	op := cluster.Operation{ID: "1", Kind: cluster.OpSwitchover}

	_, err := c.Submit(t.Context(), op)
	kvtest.WantErr(t, "Submit() without a sentinel", err, store.ErrNoSentinel)

	_, err = raw.Commit(t.Context(), nil, []kv.Op{{Key: raw.SentinelKey("s"), Value: []byte("{}")}})
	kvtest.WantErr(t, "the sentinel's heartbeat", err, lost)
	_, err = c.Submit(t.Context(), op)
	kvtest.WantErr(t, "Submit()", err, lost)
	if pair := kvtest.Get(t, raw, raw.OperationKey(op.Kind)); pair != nil {
		t.Errorf("the operation still exists: %s", pair.Value)
	}
}

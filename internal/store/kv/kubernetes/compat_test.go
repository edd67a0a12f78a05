package kubernetes_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/kubernetes"
	"stolon/internal/store/kv/kvtest"
)

// The annotations of 0.17.
const (
	dataAnnotation   = "stolon-clusterdata"
	lockAnnotation   = "control-plane.alpha.kubernetes.io/leader"
	statusAnnotation = "stolon-status"
)

func legacyLock(holder string) string {
	now := time.Now().UTC().Format(time.RFC3339)
	return fmt.Sprintf(`{"holderIdentity":%q,"leaseDurationSeconds":15,"acquireTime":%[2]q,"renewTime":%[2]q,`+
		`"leaderTransitions":4}`, holder, now)
}

func readFixture(t *testing.T, name string, into any) {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// readsLegacyObjects reads objects that were recorded in a cluster of 0.17.
func readsLegacyObjects(t *testing.T, n *namespace) {
	var recorded apiObject
	readFixture(t, "configmap.json", &recorded)
	recorded.Metadata.Name = "stolon-cluster-t"
	n.admin(http.MethodPost, "configmaps", recorded)
	var pods struct {
		Items []struct {
			Metadata struct {
				Name                string
				Labels, Annotations map[string]string
			}
		}
	}
	readFixture(t, "pods.json", &pods)
	for _, pod := range pods.Items {
		n.server.CreatePod(n.name, pod.Metadata.Name, pod.Metadata.Labels["component"][len("stolon-"):], "t")
		n.annotate("pods/"+pod.Metadata.Name, statusAnnotation, pod.Metadata.Annotations[statusAnnotation])
	}
	n.server.CreatePod(n.name, "starting", "sentinel", "t")
	n.server.CreatePod(n.name, "damaged", "keeper", "t")
	n.annotate("pods/damaged", statusAnnotation, "{")
	n.server.CreatePod(n.name, "stranger", "proxy", "other")
	n.annotate("pods/stranger", statusAnnotation, `{"UID":"0a0a0a0a"}`)

	c := store.NewClient(n.open(), "", "t")
	st, err := c.State(t.Context())
	if err != nil || st.Unusable != nil || len(st.Undecodable) > 0 {
		t.Fatalf("State() = %+v, %v", st, err)
	}
	got := slices.Concat(
		cluster.SortedKeys(st.Keepers), cluster.SortedKeys(st.Proxies), cluster.SortedKeys(st.Sentinels))
	want := []string{"keeper0", "keeper1", "keeper2", "d9db367a", "dba3e765", "231eef67", "27044976", "7764b5c1"}
	if !slices.Equal(got, want) {
		t.Errorf("processes = %q, want %q", got, want)
	}
	err = store.NewClient(n.open(), "", "t").CheckLeader(t.Context())
	if !errors.Is(err, store.ErrOldLeader) {
		t.Errorf("CheckLeader() = %v, want %v", err, store.ErrOldLeader)
	}

	if _, err := c.PutClusterData(t.Context(), st.Data, st.DataRevision); err != nil {
		t.Fatal(err)
	}
	if got := n.get(configMap).Metadata.Annotations; !maps.Equal(got, recorded.Metadata.Annotations) {
		t.Errorf("annotations after writing the same cluster data = %q, want %q", got, recorded.Metadata.Annotations)
	}
}

func detectsLegacyWrites(t *testing.T, n *namespace) {
	b := n.open()
	last := kvtest.Put(t, b, clusterData, "ours")
	for _, value := range []string{"theirs", "ours"} { // the second has the digest of the stamp again
		n.annotate(configMap, dataAnnotation, value)
		kvtest.WantErr(t, "write on the previous cluster data", putIf(t, b, clusterData, last), kv.ErrConflict)
		pair := kvtest.Get(t, b, clusterData)
		if string(pair.Value) != value || pair.Revision <= last {
			t.Fatalf("cluster data = %q at %d, want %q after %d", pair.Value, pair.Revision, value, last)
		}
		last = pair.Revision
	}

	kvtest.Put(t, b, "t/unrelated", "1")
	kvtest.WantErr(t, "write on the current cluster data", putIf(t, b, clusterData, last), nil)
	if revision := kvtest.Put(t, b, clusterData, "ours again"); revision <= last {
		t.Errorf("revision %d follows %d", revision, last)
	}
}

func writesLegacyLock(t *testing.T, n *namespace) {
	type record struct {
		HolderIdentity         string
		LeaseDurationSeconds   int
		AcquireTime, RenewTime time.Time
	}
	read := func() (r record) {
		if err := json.Unmarshal([]byte(n.get(configMap).Metadata.Annotations[lockAnnotation]), &r); err != nil {
			t.Fatal(err)
		}
		return r
	}
	c := campaign(t, n.open(), "a")
	first := read()
	if first.HolderIdentity != "a" || first.LeaseDurationSeconds != 15 || first.AcquireTime.IsZero() {
		t.Errorf("lock record = %+v", first)
	}
	kvtest.Eventually(t, "a renewal changes the record", func() bool {
		kvtest.WantErr(t, "Renew", c.Lease().Renew(t.Context()), nil)
		return read().RenewTime.After(first.RenewTime)
	})
	kvtest.WantErr(t, "Resign", c.Resign(t.Context()), nil)
	if r := read(); r.HolderIdentity != "" {
		t.Errorf("lock record after Resign = %+v", r)
	}
}

func waitsForLegacyLock(t *testing.T, n *namespace) {
	b := n.open()
	kvtest.Put(t, b, "t/k", "1")
	n.annotate(configMap, lockAnnotation, legacyLock("old"))
	c := campaign(t, b, "a")
	time.Sleep(2 * time.Second) // a count from the first record would end too early
	renewed := time.Now()
	n.annotate(configMap, lockAnnotation, legacyLock("old"))
	kvtest.WantErr(t, "Depose", b.Depose(t.Context(), election, "old"), nil)

	kvtest.Eventually(t, "the candidate is elected", func() bool { return kvtest.IsElected(c) })
	if waited := time.Since(renewed); waited < 15*time.Second {
		t.Errorf("the lock was taken %s after its renewal", waited)
	}
}

func losesLockToLegacy(t *testing.T, n *namespace) {
	b := n.open()
	c := campaign(t, b, "a")
	n.annotate(configMap, lockAnnotation, legacyLock("old"))
	_, err := b.Commit(t.Context(), []kv.Condition{c.Leading()}, []kv.Op{{Key: clusterData, Value: []byte("1")}})
	kvtest.WantErr(t, "write of the former leader", err, kv.ErrConflict)
	kvtest.WantErr(t, "Renew", c.Lease().Renew(t.Context()), kv.ErrLeaseLost)
	kvtest.WantErr(t, "Resign", c.Resign(t.Context()), nil)
	if leader, err := b.Leader(t.Context(), election); leader != "old" || err != nil {
		t.Errorf("Leader() = %q, %v, want old", leader, err)
	}
}

func asProxy(pod string) func(*kubernetes.Config) {
	return func(c *kubernetes.Config) {
		c.Component = "proxy"
		c.Pod = pod
	}
}

const proxyKey = "t/proxies/info/0b0b0b0b"

func proxyInfo(generation int64, timeout time.Duration) string {
	return string(store.Encode(cluster.ProxyInfo{
		UID: "0b0b0b0b", Generation: generation, ProxyTimeout: timeout, Protocol: cluster.CurrentProtocol,
	}))
}

func publishesToPod(t *testing.T, n *namespace) {
	n.server.CreatePod(n.name, "p", "proxy", "t")
	b := n.open(asProxy("p")) // it has no watch, so its cache is outdated when the lock changes
	for i, step := range []struct {
		name    string
		lock    any
		timeout time.Duration
		inPod   bool
	}{
		{"first info", nil, time.Second, true},
		{"second info", nil, time.Second, false},
		{"longer timeout", nil, time.Minute, true},
		{"0.17 has taken the lock", legacyLock("old"), time.Minute, true},
		{"0.17 still leads", legacyLock("old"), time.Minute, true},
	} {
		if step.lock != nil {
			n.annotate(configMap, lockAnnotation, step.lock)
		}
		info := proxyInfo(int64(i), step.timeout)
		kvtest.Put(t, b, proxyKey, info)
		if inPod := n.get("pods/p").Metadata.Annotations[statusAnnotation] == info; inPod != step.inPod {
			t.Errorf("%s: written to the pod: %t, want %t", step.name, inPod, step.inPod)
		}
	}

	n.annotate("pods/p", statusAnnotation, nil)
	last := proxyInfo(10, time.Minute)
	kvtest.Put(t, b, proxyKey, last)
	if got := n.get("pods/p").Metadata.Annotations[statusAnnotation]; got != last {
		t.Errorf("annotation after its removal = %q, want %q", got, last)
	}

	// 0.17 forgets a proxy without a pod, so its checks must fail.
	n.admin(http.MethodDelete, "pods/p", nil)
	wantMessage(t, tryPut(t, b, proxyKey, proxyInfo(11, time.Minute)), "POD_NAME", `"p"`)
	n.server.CreatePod(n.name, "p", "proxy", "t")
	wantMessage(t, tryPut(t, b, proxyKey, proxyInfo(12, time.Minute)), "was deleted")
	kvtest.WantValue(t, b, proxyKey, last)
}

// worksWithoutPods runs in a namespace whose Role allows nothing on pods.
func worksWithoutPods(t *testing.T, n *namespace) {
	n.server.CreatePod(n.name, "p", "proxy", "t")
	first := proxyInfo(1, time.Second)
	wantMessage(t, tryPut(t, n.open(asProxy("p")), proxyKey, first), `must allow "get" on "pods"`)

	b := n.open(asProxy(""), func(c *kubernetes.Config) { c.NoPodAnnotations = true })
	if pair := kvtest.Get(t, b, proxyKey); pair != nil {
		t.Fatalf("a proxy that can't annotate its pod has written the info %s", pair.Value)
	}
	m := follow(t, b)
	kvtest.Put(t, b, proxyKey, first)
	m.await(proxyKey, first)

	n.annotate(configMap, lockAnnotation, legacyLock("old"))
	wantMessage(t, tryPut(t, b, proxyKey, proxyInfo(2, time.Second)), "0.17", "--kube-no-pod-annotations")
	kvtest.WantValue(t, b, proxyKey, first)
}

// watchesLegacyInfos replaces a keeper by one of 0.17 while the info of the first one remains.
func watchesLegacyInfos(t *testing.T, n *namespace) {
	const key = "t/keepers/info/k"
	b := n.open()
	kvtest.Put(t, b, key, `{"uid":"k","protocol":1}`)
	m := follow(t, b)
	n.server.CreatePod(n.name, "k", "keeper", "t")
	for _, info := range []string{`{"infoUID":"1","uid":"k"}`, `{"infoUID":"2","uid":"k"}`} {
		n.annotate("pods/k", statusAnnotation, info)
		m.await(key, info)
	}

	n.annotate("pods/k", statusAnnotation, `{"infoUID":"3","uid":"k"}`)
	if kvs := list(t, b); len(kvs) != 1 || string(kvs[0].Value) != `{"infoUID":"3","uid":"k"}` {
		t.Errorf("List() = %+v, want the current annotation", kvs)
	}
	kvtest.Put(t, b, key, "ours")
	m.await(key, "ours")
}

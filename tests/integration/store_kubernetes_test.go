//go:build integration

package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// These tests use the real API server if $STOLON_TEST_STORE_BACKEND is "kubernetes", otherwise the
// fake.

const (
	kubeNamespace = "/api/v1/namespaces/" + harness.Namespace
	kubeConfigMap = kubeNamespace + "/configmaps/stolon-cluster-test"
)

func startOnKubernetes(t *testing.T, keepers int, synchronous bool) *harness.Cluster {
	t.Helper()
	c := harness.Start(t, harness.Options{
		Kubernetes: true, Keepers: keepers, Proxies: 1,
		Spec: harness.FastSpec(harness.Spec{"synchronousReplication": synchronous}),
	})
	if synchronous {
		c.AwaitSynchronous(waitTimeout)
	}
	return c
}

// kubeObject is a ConfigMap or a pod.
type kubeObject struct {
	Metadata struct {
		Name            string            `json:"name"`
		ResourceVersion string            `json:"resourceVersion,omitempty"`
		Annotations     map[string]string `json:"annotations"`
	} `json:"metadata"`
	Data map[string]string `json:"data"`
}

// A legacyClient uses the API as the processes of 0.17 do. It shares no code with the backend.
type legacyClient struct{ server *servers.Store }

const (
	legacyData   = "stolon-clusterdata"
	legacyLock   = "control-plane.alpha.kubernetes.io/leader"
	legacyStatus = "stolon-status"
)

func (l legacyClient) do(method, path string, body, out any) bool {
	status, answer := l.server.Request(servers.AdminUser, method, path, body)
	return status == http.StatusOK && json.Unmarshal(answer, out) == nil
}

func (l legacyClient) annotation(name string) string {
	var o kubeObject
	l.do(http.MethodGet, kubeConfigMap, nil, &o) // "" if it fails
	return o.Metadata.Annotations[name]
}

// swap replaces an annotation of the ConfigMap if it is unchanged, by an update of the whole object.
func (l legacyClient) swap(name, previous, next string) bool {
	for range 5 {
		var o kubeObject
		if !l.do(http.MethodGet, kubeConfigMap, nil, &o) || o.Metadata.Annotations[name] != previous {
			return false
		}
		o.Metadata.Annotations[name] = next
		if l.do(http.MethodPut, kubeConfigMap, o, &kubeObject{}) {
			return true
		}
	}
	return false
}

func (l legacyClient) publish(pod, info string) {
	patch := map[string]any{"metadata": map[string]any{"annotations": map[string]string{legacyStatus: info}}}
	l.do(http.MethodPatch, kubeNamespace+"/pods/"+pod, patch, &kubeObject{}) // the next interval tries again
}

func legacyInfos[T any](l legacyClient, component string) (infos []T) {
	var pods struct{ Items []kubeObject }
	selector := "stolon-cluster=test,component=stolon-" + component
	l.do(http.MethodGet, kubeNamespace+"/pods?labelSelector="+selector, nil, &pods)
	for _, pod := range pods.Items {
		var info T
		if json.Unmarshal([]byte(pod.Metadata.Annotations[legacyStatus]), &info) == nil {
			infos = append(infos, info)
		}
	}
	return infos
}

// repeatedly calls f until stop is called or the test ends.
func repeatedly(t *testing.T, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for mono.Sleep(ctx, 200*time.Millisecond) {
			f()
		}
	})
	t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

// A legacySentinel imitates the part of 0.17's sentinel that replaces an asynchronous master.
// It knows other processes only by the annotations of their pods.
type legacySentinel struct {
	legacyClient
	infoUIDs map[string]string    // of keepers
	fresh    map[string]time.Time // when each changed last
}

func (s *legacySentinel) lead() bool {
	previous := s.annotation(legacyLock)
	var lock struct{ HolderIdentity string }
	err := json.Unmarshal([]byte(previous), &lock)
	if err != nil || lock.HolderIdentity != "" && lock.HolderIdentity != "01701701" {
		return false
	}
	return s.swap(legacyLock, previous, fmt.Sprintf(`{"holderIdentity":"01701701","leaseDurationSeconds":15,`+
		`"acquireTime":%[1]q,"renewTime":%[1]q,"leaderTransitions":1}`, time.Now().UTC().Format(time.RFC3339)))
}

func (s *legacySentinel) check() {
	previous := s.annotation(legacyData)
	cd, err := store.DecodeClusterData([]byte(previous))
	if err != nil || !s.lead() {
		return
	}
	for _, info := range legacyInfos[cluster.KeeperInfo](s.legacyClient, "keeper") {
		if s.infoUIDs[info.UID] != info.InfoUID {
			s.infoUIDs[info.UID] = info.InfoUID
			s.fresh[info.UID] = time.Now()
		}
	}
	failed := func(db *cluster.DB) bool { return time.Since(s.fresh[db.Spec.KeeperUID]) > 7*time.Second }

	master := cd.Master()
	proxies := legacyInfos[cluster.ProxyInfo](s.legacyClient, "proxy")
	uncut := func(p cluster.ProxyInfo) bool { return p.Generation != cd.Proxy.Generation }
	switch {
	case failed(master):
		for _, db := range cd.DBs {
			if failed(db) {
				continue
			}
			db.Spec.Role = cluster.RoleMaster
			db.Spec.FollowConfig = nil
			db.Generation++
			master.Spec.Followers = []string{}
			master.Generation++
			master.Status.Healthy = false
			cd.Cluster.Status.Master = db.UID
			cd.Proxy.Spec.MasterDBUID = ""
			cd.Proxy.Generation++
		}
	case cd.Proxy.Spec.MasterDBUID == "" && len(proxies) > 0 && !slices.ContainsFunc(proxies, uncut):
		cd.Proxy.Spec.MasterDBUID = master.UID
		cd.Proxy.Generation++
	}
	cd.ChangeTime = time.Now()
	s.swap(legacyData, previous, string(store.Encode(cd)))
}

func TestKubernetesFailoverUnderALeaderOf017(t *testing.T) {
	t.Parallel()
	c := startOnKubernetes(t, 2, false)
	master, standbys := c.Roles()
	old := &legacySentinel{legacyClient{c.Server}, map[string]string{}, map[string]time.Time{}}
	stop := repeatedly(t, old.check)
	c.Sentinels[0].Stop()
	harness.Await(t, waitTimeout, "0.17 leads", func() (string, bool) {
		lock := old.annotation(legacyLock)
		return lock, strings.Contains(lock, "01701701")
	})
	c.Sentinels[0].Start()
	w := harness.StartWriter(c.Proxies[0].SQL())
	defer w.Stop()
	w.AwaitRows(t, waitTimeout, 10)

	master.KillBoth()
	c.AwaitRoute(2*waitTimeout, standbys[0])
	w.AwaitRows(t, waitTimeout, 10)
	if lock := old.annotation(legacyLock); !strings.Contains(lock, "01701701") {
		t.Errorf("the lock was taken from a living leader: %s", lock)
	}

	stop()
	master.Start()
	c.AwaitHealthy(3*waitTimeout, 2)
	c.AwaitRoute(waitTimeout, standbys[0])
}

func TestKubernetesFailoverWaitsForAProxyOf017(t *testing.T) {
	t.Parallel()
	c := startOnKubernetes(t, 3, true)
	c.Server.CreatePod(harness.Namespace, "old-proxy", "proxy", c.Name)
	old := legacyClient{c.Server}
	var frozen atomic.Bool
	repeatedly(t, func() {
		if cd, err := store.DecodeClusterData([]byte(old.annotation(legacyData))); err == nil && !frozen.Load() {
			const info = `{"infoUID":"%08x","UID":"01701701","Generation":%d,"ProxyTimeout":%d}`
			old.publish("old-proxy", fmt.Sprintf(info, uint32(time.Now().UnixMilli()), cd.Proxy.Generation, time.Hour))
		}
	})
	c.AwaitData(waitTimeout, "the proxy of 0.17 is enabled", func(cd *cluster.ClusterData) bool {
		return slices.Contains(cd.Proxy.Spec.EnabledProxies, "01701701")
	})
	client := c.Proxies[0].SQL()
	w := harness.StartWriter(client)
	w.AwaitRows(t, waitTimeout, 10)

	master, _ := c.Roles()
	frozen.Store(true)
	master.KillBoth()
	c.AwaitData(waitTimeout, "the route is cut", func(cd *cluster.ClusterData) bool {
		return cd.Proxy.Spec.MasterDBUID == ""
	})
	harness.Consistently(t, 3*time.Second, "no master is elected", func() (string, bool) {
		cd := c.Data()
		return harness.Summary(cd), cd.Master().Spec.KeeperUID == master.UID
	})
	frozen.Store(false)
	successor := c.AwaitNewMaster(waitTimeout, master)
	w.AwaitRows(t, waitTimeout, 10)
	w.WantAll(t, client)

	harness.Await(t, waitTimeout, "an Event names the new master", func() (string, bool) {
		events := string(c.Server.Admin(http.MethodGet, kubeNamespace+"/events", nil))
		return events, strings.Contains(events, "master elected: keeper "+successor.UID)
	})
	master.Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	if status := c.Ctl("status"); !strings.Contains(status, "01701701") {
		t.Errorf("status doesn't show the proxy of 0.17:\n%s", status)
	}
}

// backUpConfigMap returns the ConfigMap in a form that can replace any later version.
func backUpConfigMap(t *testing.T, c *harness.Cluster) kubeObject {
	t.Helper()
	var backup kubeObject
	if !(legacyClient{c.Server}).do(http.MethodGet, kubeConfigMap, nil, &backup) {
		t.Fatal("cannot read the ConfigMap")
	}
	backup.Metadata.ResourceVersion = ""
	return backup
}

// The sentinel has --initial-cluster-spec, so it creates another cluster in the empty store.
func TestKubernetesDeletedConfigMapErasesNothing(t *testing.T) {
	t.Parallel()
	c := startOnKubernetes(t, 2, true)
	master, _ := c.Roles()
	client := c.Proxies[0].SQL()
	w := harness.StartWriter(client)
	w.AwaitRows(t, waitTimeout, 10)
	backup := backUpConfigMap(t, c)
	uid := c.Data().Cluster.UID

	c.Server.Admin(http.MethodDelete, kubeConfigMap, nil)
	c.AwaitData(waitTimeout, "there is another cluster", func(cd *cluster.ClusterData) bool {
		return cd.Cluster.UID != uid
	})
	harness.Consistently(t, 6*time.Second, "it gets no master", func() (string, bool) {
		cd := c.Data()
		return harness.Summary(cd), cd.Cluster.Status.Master == ""
	})

	c.Server.Admin(http.MethodPut, kubeConfigMap, backup)
	c.AwaitRoute(2*waitTimeout, master)
	w.AwaitRows(t, waitTimeout, 10)
	w.WantAll(t, client)
}

// A backup has heartbeats with earlier replay positions. If they counted as new ones, every DB would seem
// to have lost WAL, and none could be elected.
func TestKubernetesRestoredHeartbeatsAreNoLossOfWAL(t *testing.T) {
	t.Parallel()
	c := startOnKubernetes(t, 2, true)
	master, standbys := c.Roles()
	client := c.Proxies[0].SQL()
	w := harness.StartWriter(client)
	w.AwaitRows(t, waitTimeout, 10)
	backup := backUpConfigMap(t, c)
	for range 2 { // the first may have been sampled before the backup
		w.AwaitRows(t, waitTimeout, 10)
		c.AwaitHeartbeats(waitTimeout, c.Keepers...)
	}

	// The keepers must not replace their heartbeats until the sentinel has decided on them.
	for _, k := range c.Keepers {
		k.Process.Freeze()
	}
	c.Server.Admin(http.MethodPut, kubeConfigMap, backup)
	c.Patch(`{"pgParameters": {"work_mem": "5MB"}}`)
	c.AwaitData(waitTimeout, "the sentinel has applied the parameter", func(cd *cluster.ClusterData) bool {
		return cd.Master().Spec.PGParameters["work_mem"] == "5MB"
	})
	for _, k := range c.Keepers {
		k.Process.Resume()
	}
	harness.Await(t, waitTimeout, "the standby is in sync", func() (string, bool) { return c.IsHealthyAndSynchronous(2) })

	master.KillBoth()
	c.AwaitMaster(waitTimeout, standbys[0])
	master.Start()
	w.AwaitRowsSince(t, 2*waitTimeout, time.Now(), 10)
	w.WantAll(t, client)
}

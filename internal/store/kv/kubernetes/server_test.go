package kubernetes_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"stolon/internal/store/kv"
	"stolon/internal/store/kv/kubernetes"
	"stolon/internal/store/kv/kvtest"
	"stolon/tests/lib/servers"
)

// TestStandIn gives each case its own server, because a stand-in executes one request at a time.
func TestStandIn(t *testing.T) {
	runCases(t, servers.StartFakeKubernetes)
}

// TestRealAPIServer shows that the stand-in is faithful: both pass the same cases.
func TestRealAPIServer(t *testing.T) {
	if os.Getenv("KUBERNETES_BIN") == "" {
		// Job apiserver runs this.
		t.Skip("KUBERNETES_BIN is not set; ./test apiserver builds kube-apiserver and runs this test")
	}
	t.Parallel()
	runCases(t, servers.StartKubernetes(t, servers.Here).For)
}

func runCases(t *testing.T, serverFor func(testing.TB) *servers.Store) {
	var count atomic.Int64
	newNamespace := func(t *testing.T, role servers.Role) *namespace {
		n := &namespace{t: t, server: serverFor(t), name: fmt.Sprint("test-", count.Add(1))}
		n.server.CreateNamespace(n.name, role)
		return n
	}

	// This case runs alone. With the race detector it occupies the CPUs for seconds, so the requests of other
	// cases would be repeated and their leases would expire.
	t.Run("a size limit refuses the whole commit", func(t *testing.T) {
		sizeLimits(t, newNamespace(t, servers.StolonRole()))
	})
	t.Run("kvtest", func(t *testing.T) {
		t.Parallel()
		kvtest.Run(t, func(t *testing.T) kv.Backend {
			return newNamespace(t, servers.StolonRole()).open(func(c *kubernetes.Config) { c.Election = "t/e" })
		})
	})
	for resource, verbs := range servers.StolonRole() {
		for _, verb := range verbs {
			t.Run("a missing permission is named: "+verb+" "+resource, func(t *testing.T) {
				t.Parallel()
				missingPermission(t, newNamespace, resource, verb)
			})
		}
	}
	t.Run("pods are only needed for annotations", func(t *testing.T) {
		t.Parallel()
		role := servers.StolonRole()
		delete(role, "pods")
		worksWithoutPods(t, newNamespace(t, role))
	})
	for name, run := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, newNamespace(t, servers.StolonRole()))
		})
	}
}

// A namespace has the objects of one test. Its cluster is named "t".
type namespace struct {
	t      *testing.T
	server *servers.Store
	name   string
}

const (
	configMap   = "configmaps/stolon-cluster-t"
	clusterData = "t/clusterdata"
	election    = "t/sentinel-leader"
)

// open returns a client that is closed with the test.
func (n *namespace) open(options ...func(*kubernetes.Config)) *kubernetes.Backend {
	n.t.Helper()
	config := kubernetes.Config{Cluster: "t", Timeout: 20 * time.Second,
		Kubeconfig: n.server.Kubeconfig(n.server.Endpoint, n.name, servers.StolonUser)}
	for _, option := range options {
		option(&config)
	}
	b, err := kubernetes.Open(config)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { b.Close() })
	return b
}

func (n *namespace) path(object string) string { return "/api/v1/namespaces/" + n.name + "/" + object }

func (n *namespace) admin(method, object string, body any) []byte {
	n.t.Helper()
	return n.server.Admin(method, n.path(object), body)
}

type apiObject struct {
	Metadata struct {
		Name        string            `json:"name"`
		Annotations map[string]string `json:"annotations"`
	} `json:"metadata"`
	Data map[string]string `json:"data"`
}

func (n *namespace) get(object string) apiObject {
	n.t.Helper()
	var o apiObject
	if err := json.Unmarshal(n.admin(http.MethodGet, object, nil), &o); err != nil {
		n.t.Fatal(err)
	}
	return o
}

// annotate sets an annotation as another program does; a nil value removes it.
func (n *namespace) annotate(object, annotation string, value any) {
	n.t.Helper()
	metadata := map[string]any{"annotations": map[string]any{annotation: value}}
	n.admin(http.MethodPatch, object, map[string]any{"metadata": metadata})
}

var cases = map[string]func(*testing.T, *namespace){
	"a test for null is a test for absence": testForNull,
	"puts renew long leases":                putsRenewLongLeases,
	"events are recorded":                   recordsEvents,

	"objects of 0.17 are read":             readsLegacyObjects,
	"a write of 0.17 changes the revision": detectsLegacyWrites,
	"the lock record is that of 0.17":      writesLegacyLock,
	"a lock of 0.17 is valid for 15 s":     waitsForLegacyLock,
	"a leader loses the lock to 0.17":      losesLockToLegacy,
	"infos reach a leader of 0.17":         publishesToPod,
	"infos of 0.17 are watched":            watchesLegacyInfos,

	"transient failures are retried":          survivesTransientFailures,
	"a slow server has the whole timeout":     waitsForASlowServer,
	"slow heartbeats don't starve":            slowHeartbeatsSucceed,
	"a lost answer is no conflict":            lostAnswerIsNoConflict,
	"a watch survives compaction and silence": watchSurvivesBrokenStreams,
	"an outage expires no lease":              outageExpiresNothing,
	"a deletion is a reset":                   deletionIsAReset,
	"a restore by an update is a reset":       restoreByUpdate,
	"a restore by creation is a reset":        restoreByCreation,
	"a copy from another cluster works":       copyFromAnotherCluster,
	"edits by hand are detected":              editsByHand,
	"a missing namespace is named":            missingNamespace,
}

// testForNull pins the behaviour of the API server on which conditions rely, and which RFC 6902
// doesn't specify.
func testForNull(t *testing.T, n *namespace) {
	n.admin(http.MethodPost, "configmaps", `{"metadata": {"name": "c"}, "data": {"set": "1", "empty": ""}}`)
	for path, want := range map[string]int{
		"/data/absent":          http.StatusOK,
		"/metadata/annotations": http.StatusOK,
		"/data/set":             http.StatusUnprocessableEntity,
		"/data/empty":           http.StatusUnprocessableEntity,
		"/data":                 http.StatusUnprocessableEntity,
	} {
		patch := fmt.Sprintf(`[{"op": "test", "path": %q, "value": null}]`, path)
		got, answer := n.server.Request(servers.StolonUser, http.MethodPatch, n.path("configmaps/c"), patch)
		if got != want {
			t.Errorf("test of %s for null: status %d, want %d: %s", path, got, want, answer)
		}
	}
	patch := `[{"op": "test", "path": "/data/absent", "value": ""}]`
	got, _ := n.server.Request(servers.StolonUser, http.MethodPatch, n.path("configmaps/c"), patch)
	if got == http.StatusOK {
		t.Error("an absent field equals the empty string")
	}
}

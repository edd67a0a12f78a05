package kubernetes_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"stolon/internal/mono"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/kubernetes"
	"stolon/internal/store/kv/kubernetes/fakeapi"
	"stolon/internal/store/kv/kvtest"
	"stolon/tests/lib/servers"
)

// An interceptor handles a request in the place of the API server, to which next forwards it.
type interceptor func(w http.ResponseWriter, r *http.Request, next http.Handler)

// through returns the option of a client whose requests pass f.
func (n *namespace) through(f interceptor) func(*kubernetes.Config) {
	target, err := url.Parse(n.server.Endpoint)
	if err != nil {
		n.t.Fatal(err)
	}
	next := httputil.NewSingleHostReverseProxy(target)
	next.Transport = &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	next.ErrorLog = log.New(io.Discard, "", 0)
	handler := func(w http.ResponseWriter, r *http.Request) { f(w, r, next) }
	front := servers.ServeKubernetes(n.t, http.HandlerFunc(handler))
	return func(c *kubernetes.Config) {
		c.Kubeconfig = front.Kubeconfig(front.Endpoint, n.name, servers.StolonUser)
	}
}

func withTimeout(d time.Duration) func(*kubernetes.Config) {
	return func(c *kubernetes.Config) { c.Timeout = d }
}

func isWatch(r *http.Request) bool { return r.URL.Query().Has("watch") }

func hang(r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // only then the server notices that the client has gone
	<-r.Context().Done()
}

func survivesTransientFailures(t *testing.T, n *namespace) {
	var requests atomic.Int64
	b := n.open(withTimeout(20*time.Second), n.through(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		switch requests.Add(1) {
		case 1:
			w.Header().Set("Retry-After", "1")
			http.Error(w, "Too many requests, please try again later.", http.StatusTooManyRequests)
		case 2:
			http.Error(w, "restarting", http.StatusServiceUnavailable)
		case 3:
			panic(http.ErrAbortHandler)
		case 4:
			hang(r)
		default:
			next.ServeHTTP(w, r)
		}
	}))
	kvtest.Put(t, n.open(), "t/k", "1")
	kvtest.WantValue(t, b, "t/k", "1")
}

// waitsForASlowServer has an API server that queues each request for more than half of the timeout.
func waitsForASlowServer(t *testing.T, n *namespace) {
	const timeout = 10 * time.Second
	var slow atomic.Bool
	b := n.open(withTimeout(timeout), n.through(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if slow.Load() && !mono.Sleep(r.Context(), timeout/2+100*time.Millisecond) {
			return
		}
		next.ServeHTTP(w, r)
	}))
	revision := kvtest.Put(t, b, "t/k", "1")
	slow.Store(true)
	kvtest.WantErr(t, "Commit", putIf(t, b, "t/k", revision), nil)
	kvtest.WantValue(t, b, "t/k", "1")
}

// slowHeartbeatsSucceed delays each request by more than the interval of the leader's renewals.
func slowHeartbeatsSucceed(t *testing.T, n *namespace) {
	leader := campaign(t, n.open(), "a")
	n.server.CreatePod(n.name, "p", "proxy", "t")
	var slow atomic.Bool
	b := n.open(asProxy("p"), n.through(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if slow.Load() {
			time.Sleep(time.Second)
			if err := leader.Lease().Renew(t.Context()); err != nil && t.Context().Err() == nil { // repetitions outlast it
				t.Errorf("Renew: %v", err)
			}
		}
		next.ServeHTTP(w, r)
	}))
	kvtest.Put(t, b, proxyKey, proxyInfo(1, time.Second))
	slow.Store(true)
	kvtest.Put(t, b, proxyKey, proxyInfo(2, time.Second))
}

func lostAnswerIsNoConflict(t *testing.T, n *namespace) {
	var lose atomic.Bool
	b := n.open(n.through(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if lose.CompareAndSwap(true, false) {
			next.ServeHTTP(httptest.NewRecorder(), r)
			http.Error(w, "timeout", http.StatusGatewayTimeout)
			return
		}
		next.ServeHTTP(w, r)
	}))
	revision := kvtest.Put(t, b, "t/k", "1")
	lose.Store(true)
	_, err := b.Commit(t.Context(), []kv.Condition{{Key: "t/k", Revision: revision}},
		[]kv.Op{{Key: "t/k", Value: []byte("2")}})
	kvtest.WantErr(t, "Commit", err, kv.ErrOutcomeUnknown)
	kvtest.WantValue(t, b, "t/k", "2")
}

func watchSurvivesBrokenStreams(t *testing.T, n *namespace) {
	other := n.open()
	var streams atomic.Int64
	b := n.open(n.through(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if !isWatch(r) {
			next.ServeHTTP(w, r)
			return
		}
		switch streams.Add(1) {
		case 1:
			fmt.Fprint(w, `{"type":"ERROR","object":{"kind":"Status","reason":"Expired","code":410}}`)
		case 2:
			hang(r)
		default:
			next.ServeHTTP(w, r)
		}
	}))
	m := follow(t, b)
	for _, stream := range []int64{2, 3} {
		kvtest.Eventually(t, "the stream is opened again", func() bool { return streams.Load() >= stream })
		kvtest.Put(t, other, "t/k", fmt.Sprint(stream))
		m.await("t/k", fmt.Sprint(stream))
	}
}

func outageExpiresNothing(t *testing.T, n *namespace) {
	const ttl = 3 * time.Second
	var down atomic.Bool
	b := n.open(n.through(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if down.Load() {
			http.Error(w, "restarting", http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
	}))
	putUnder(t, b, grant(t, b, ttl), "t/k")
	down.Store(true)
	for end := time.Now().Add(ttl + time.Second); time.Now().Before(end); {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_, err := b.Get(ctx, "t/k")
		cancel()
		kvtest.WantErr(t, "Get during the outage", err, context.DeadlineExceeded)
	}
	back := time.Now()
	down.Store(false)

	observer := n.open()
	kvtest.Eventually(t, "the key expires", func() bool { return kvtest.Get(t, observer, "t/k") == nil })
	if lasted := time.Since(back); lasted < ttl {
		t.Errorf("the lease expired %s after the outage, before its holder had a TTL to renew it", lasted)
	}
}

func putsRenewLongLeases(t *testing.T, n *namespace) {
	var patches atomic.Int64
	b := n.open(n.through(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method == http.MethodPatch {
			patches.Add(1)
		}
		next.ServeHTTP(w, r)
	}))
	l := grant(t, b, time.Minute)
	putUnder(t, b, l, "t/k")
	before := patches.Load()
	kvtest.WantErr(t, "Renew", l.Renew(t.Context()), nil)
	if sent := patches.Load() - before; sent != 0 {
		t.Errorf("Renew after a put sent %d patches", sent)
	}
	if record := n.get(configMap).Data["key.k"]; !strings.HasPrefix(record, "lease=90-") {
		t.Errorf("record = %q, want a lease of 90 s, which covers the renewals that aren't sent", record)
	}
	kvtest.WantErr(t, "Revoke", l.Revoke(t.Context()), nil)
	kvtest.WantErr(t, "Renew after Revoke", l.Renew(t.Context()), kv.ErrLeaseLost)
}

func deletionIsAReset(t *testing.T, n *namespace) {
	b := n.open()
	leader := campaign(t, b, "a")
	l := grant(t, b, time.Minute)
	revision := kvtest.Put(t, b, clusterData, "1")
	m := follow(t, b)
	n.admin(http.MethodDelete, configMap, nil)

	m.awaitReset()
	kvtest.WantErr(t, "write on the deleted cluster data", putIf(t, b, clusterData, revision), kv.ErrConflict)
	_, err := b.Commit(t.Context(), []kv.Condition{leader.Leading()}, []kv.Op{{Key: clusterData}})
	kvtest.WantErr(t, "write of the former leader", err, kv.ErrConflict)
	kvtest.WantErr(t, "Renew of the session", leader.Lease().Renew(t.Context()), kv.ErrLeaseLost)
	kvtest.WantErr(t, "Renew", l.Renew(t.Context()), kv.ErrLeaseLost)
	status, _ := n.server.Request(servers.AdminUser, http.MethodGet, n.path(configMap), nil)
	if status != http.StatusNotFound {
		t.Errorf("reads and refused writes have created the ConfigMap: status %d", status)
	}

	if !kvtest.IsElected(campaign(t, b, "b")) {
		t.Error("no leader is elected after the deletion")
	}
}

// wantRestore calls backup, changes the store, and restores it. That must look as it does with
// etcd: a Reset, the old revision, and no write on what was read before.
func wantRestore(t *testing.T, n *namespace, backup func() (restore func())) {
	t.Helper()
	b := n.open()
	old := kvtest.Put(t, b, clusterData, "old")
	restore := backup()
	leader := campaign(t, b, "a")
	// Without the condition, a repetition of the request (kv.Hedge) could be applied after the restore.
	leading := []kv.Condition{leader.Leading()}
	current := must(b.Commit(t.Context(), leading, []kv.Op{{Key: clusterData, Value: []byte("new")}}))(t)
	m := follow(t, b)
	restore()

	kvtest.WantErr(t, "write on the lost cluster data", putIf(t, b, clusterData, current), kv.ErrConflict)
	_, err := b.Commit(t.Context(), leading, []kv.Op{{Key: clusterData}})
	kvtest.WantErr(t, "write of the former leader", err, kv.ErrConflict)
	m.awaitReset()
	m.await(clusterData, "old")
	if pair := kvtest.Get(t, b, clusterData); pair.Revision != old {
		t.Errorf("restored cluster data has revision %d, want %d", pair.Revision, old)
	}
	kvtest.WantErr(t, "write on the restored cluster data", putIf(t, b, clusterData, old), nil)
}

func restoreByUpdate(t *testing.T, n *namespace) {
	wantRestore(t, n, func() func() {
		saved := n.get(configMap)
		return func() { n.admin(http.MethodPut, configMap, saved) }
	})
}

func restoreByCreation(t *testing.T, n *namespace) {
	wantRestore(t, n, func() func() {
		saved := n.get(configMap)
		return func() {
			n.admin(http.MethodDelete, configMap, nil)
			n.admin(http.MethodPost, "configmaps", saved)
		}
	})
}

func TestRestoreOfEtcd(t *testing.T) {
	t.Parallel()
	api := fakeapi.New()
	n := &namespace{t: t, server: servers.ServeKubernetes(t, api), name: "test"}
	n.server.CreateNamespace(n.name, servers.StolonRole())
	wantRestore(t, n, api.Backup)
}

func copyFromAnotherCluster(t *testing.T, n *namespace) {
	n.admin(http.MethodPost, "configmaps",
		`{"metadata": {"name": "stolon-cluster-t"}, "data": {"key.k": "\n1", "rev.k": "999999999"}}`)
	b := n.open()
	copied := kvtest.Get(t, b, "t/k")
	if revision := kvtest.Put(t, b, "t/later", "1"); revision <= copied.Revision {
		t.Errorf("a later write has revision %d, the copied key %d", revision, copied.Revision)
	}
	kvtest.WantErr(t, "write on the copied key", putIf(t, b, "t/k", copied.Revision), nil)
}

func editsByHand(t *testing.T, n *namespace) {
	b := n.open()
	revision := kvtest.Put(t, b, "t/k", "1")
	putUnder(t, b, grant(t, b, time.Second), "t/leased")
	edits := map[string]any{"key.k": "edited", "key.damaged": "encoding=deflate1\n!", "key.-x": "1", "note": "1"}
	for field := range n.get(configMap).Data {
		if strings.HasPrefix(field, "lease.") {
			edits[field] = nil
		}
	}
	n.admin(http.MethodPatch, configMap, map[string]any{"data": edits})
	n.annotate(configMap, lockAnnotation, "not JSON")

	kvtest.WantErr(t, "write on the edited key", putIf(t, b, "t/k", revision), kv.ErrConflict)
	kvtest.WantValue(t, b, "t/k", "edited")
	kvtest.WantValue(t, b, "t/damaged", "encoding=deflate1\n!")
	kvtest.Eventually(
		t,
		"the key of the removed lease expires",
		func() bool { return kvtest.Get(t, b, "t/leased") == nil },
	)
	if !kvtest.IsElected(campaign(t, b, "a")) {
		t.Error("a damaged lock record prevents the election")
	}
	if n.get(configMap).Data["note"] != "1" {
		t.Error("a foreign field was changed")
	}

	revision = kvtest.Put(t, b, clusterData, "1")
	n.admin(http.MethodPatch, configMap, `{"data": null, "metadata": {"annotations": null}}`)
	kvtest.WantErr(t, "write on the removed cluster data", putIf(t, b, clusterData, revision), kv.ErrConflict)
	kvtest.Put(t, b, clusterData, "2")
}

func sizeLimits(t *testing.T, n *namespace) {
	b := n.open()
	kvtest.Put(t, b, clusterData, "1")
	random := make([]byte, 1<<20)
	_, _ = rand.Read(random) // it never fails
	for key, value := range map[string][]byte{clusterData: []byte(strings.Repeat("x", 256<<10)), "t/k": random} {
		_, err := b.Commit(t.Context(), nil, []kv.Op{{Key: "t/other"}, {Key: key, Value: value}})
		wantMessage(t, err, "stolon-cluster-t", "Too long", "shorten the cluster spec")
		if kvs := list(t, b); errors.Is(err, kv.ErrConflict) || len(kvs) != 1 || string(kvs[0].Value) != "1" {
			t.Errorf("too large a value of %s: error %.100v, and %d keys", key, err, len(kvs))
		}
	}
	kvtest.Put(t, b, clusterData, strings.Repeat("x", 250<<10))
	kvtest.WantErr(t, "Renew near the limit", campaign(t, b, "a").Lease().Renew(t.Context()), nil)
}

func missingNamespace(t *testing.T, n *namespace) {
	b := n.open(func(c *kubernetes.Config) {
		c.Kubeconfig = n.server.Kubeconfig(n.server.Endpoint, n.name, servers.AdminUser)
		c.Namespace = "typo"
	})
	_, err := b.Get(t.Context(), clusterData)
	wantMessage(t, err, `namespaces "typo" not found`, "--kube-namespace")
	wantMessage(t, tryPut(t, b, clusterData, "1"), `namespaces "typo" not found`)
}

// missingPermission does what a daemon does, under a Role that lacks one verb.
func missingPermission(t *testing.T, newNamespace func(*testing.T, servers.Role) *namespace, resource, verb string) {
	role := servers.StolonRole()
	role[resource] = append(slices.DeleteFunc(role[resource], func(v string) bool { return v == verb }), "none")
	n := newNamespace(t, role)
	n.server.CreatePod(n.name, "p", "proxy", "t")
	core, logs := observer.New(zap.InfoLevel)
	b := n.open(asProxy("p"), func(c *kubernetes.Config) { c.Log = zap.New(core) })

	_, err := b.List(t.Context(), "t/")
	if err == nil {
		err = tryPut(t, b, proxyKey, proxyInfo(1, time.Second))
	}
	if err == nil {
		// The rest is optional: the daemon works without it, and logs what is missing.
		m := follow(t, b)
		kvtest.Put(t, n.open(), "t/k", "1")
		m.await("t/k", "1")
		b.RecordEvent("MasterElected", "test")
		kvtest.Eventually(t, "the refusal is logged", func() bool { return logs.Len() > 0 })
		err = fmt.Errorf("%v", logs.All()[0].ContextMap()["error"])
	}
	wantMessage(t, err, fmt.Sprintf("a Role in namespace %q must allow %q on %q", n.name, verb, resource))
}

// recordsEvents loses the first answer, so that the request is repeated.
func recordsEvents(t *testing.T, n *namespace) {
	var lost, repeated atomic.Bool
	b := n.open(n.through(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		isEvent := strings.HasSuffix(r.URL.Path, "/events")
		if isEvent && lost.CompareAndSwap(false, true) {
			next.ServeHTTP(httptest.NewRecorder(), r)
			http.Error(w, "timeout", http.StatusGatewayTimeout)
			return
		}
		next.ServeHTTP(w, r)
		if isEvent {
			repeated.Store(true)
		}
	}))
	kvtest.Put(t, b, clusterData, "1")
	b.RecordEvent("MasterElected", "keeper k")
	var events struct {
		Items []struct {
			Reason, Message string
			InvolvedObject  struct{ Kind, Name string }
		}
	}
	kvtest.Eventually(t, "the request is repeated", func() bool {
		return repeated.Load() && json.Unmarshal(n.admin(http.MethodGet, "events", nil), &events) == nil
	})
	if got, want := fmt.Sprint(events.Items), "[{MasterElected keeper k {ConfigMap stolon-cluster-t}}]"; got != want {
		t.Errorf("events = %s, want %s", got, want)
	}
}

func TestOpenErrorsNameTheSetting(t *testing.T) {
	t.Setenv("KUBECONFIG", "/no/such/file")
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	server := servers.StartFakeKubernetes(t)
	file := server.Kubeconfig(server.Endpoint, "test", servers.StolonUser)
	for want, change := range map[string]func(*kubernetes.Config){
		"POD_NAME":            asProxy(""),
		"--cluster-name":      func(c *kubernetes.Config) { c.Cluster = "Not_A_Name" },
		"KUBECONFIG":          func(c *kubernetes.Config) { c.Kubeconfig = "" },
		"/no/such/kubeconfig": func(c *kubernetes.Config) { c.Kubeconfig = "/no/such/kubeconfig" },
		"other-context":       func(c *kubernetes.Config) { c.Context = "other-context" },
		`namespace "a/b"`:     func(c *kubernetes.Config) { c.Namespace = "a/b" },
	} {
		config := kubernetes.Config{Kubeconfig: file, Cluster: "t", Timeout: time.Second}
		change(&config)
		_, err := kubernetes.Open(config)
		wantMessage(t, err, want)
	}
}

func TestExpiredDeadlineDoesNotBlameTheSettings(t *testing.T) {
	n := &namespace{t: t, server: servers.StartFakeKubernetes(t), name: "test"}
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	_, err := n.open().Get(ctx, "t/k")
	if !errors.Is(err, context.DeadlineExceeded) || strings.Contains(err.Error(), "kubeconfig") {
		t.Errorf("got error %v, want an expired deadline without advice", err)
	}
}

func TestOpenAcceptsAnOIDCUser(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "kubeconfig")
	config := `{"current-context": "c", "clusters": [{"name": "c", "cluster": {"server": "https://127.0.0.1:1"}}],
		"contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
		"users": [{"name": "u", "user": {"auth-provider":
			{"name": "oidc", "config": {"idp-issuer-url": "https://127.0.0.1:2", "client-id": "kubectl"}}}}]}`
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	access := kubernetes.Access{Kubeconfig: file}
	b := must(kubernetes.Open(kubernetes.Config{Access: access, Cluster: "t", Timeout: time.Second}))(t)
	kvtest.WantErr(t, "Close", b.Close(), nil)
}

func TestOtherServerIsNotAnEmptyStore(t *testing.T) {
	t.Parallel()
	n := &namespace{t: t, server: servers.ServeKubernetes(t, http.NotFoundHandler()), name: "test"}
	_, err := n.open().Get(t.Context(), clusterData)
	wantMessage(t, err, "is a Kubernetes API server")
}

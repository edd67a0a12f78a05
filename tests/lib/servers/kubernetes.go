package servers

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"stolon/internal/store/kv/kubernetes/fakeapi"
	"stolon/tests/lib/certs"
)

// The users of a Kubernetes API server. The name of each is its bearer token.
const (
	AdminUser  = "admin"  // may do everything
	StolonUser = "stolon" // may do what CreateNamespace allows
)

// A Role has the allowed verbs by resource.
type Role map[string][]string

// StolonRole returns the permissions that doc/operations/store.md lists, and no others.
func StolonRole() Role {
	return Role{
		"configmaps": {"get", "watch", "create", "patch"},
		"pods":       {"get", "list", "patch"},
		"events":     {"create"},
	}
}

// StartKubernetes starts the kube-apiserver in $KUBERNETES_BIN with RBAC, on an etcd of its own,
// and waits until it is ready. There are no controllers and no nodes, so pods are only objects.
func StartKubernetes(t testing.TB, at Place) *Store {
	t.Helper()
	bin := os.Getenv("KUBERNETES_BIN")
	if bin == "" {
		t.Fatal("KUBERNETES_BIN names no directory with kube-apiserver; ./test apiserver builds one")
	}
	etcd := StartEtcdClusterAt(t, []Place{at})[0]
	dir := t.TempDir()
	cert, key := certs.New(t, dir, "kubernetes").Sign("apiserver")
	users := fmt.Sprintf("%[1]s,%[1]s,1,system:masters\n%[2]s,%[2]s,2\n", AdminUser, StolonUser)
	tokens := WriteFile(t, filepath.Join(dir, "tokens.csv"), users)

	port := strconv.Itoa(Port(t))
	s := &Store{Backend: Kubernetes, Endpoint: "https://" + at.Address + ":" + port}
	s.health = s.Endpoint + "/readyz"
	s.process = process{t: t, at: at, name: "kube-apiserver", log: filepath.Join(dir, "log"), http: insecureClient(t)}
	s.args = []string{
		filepath.Join(bin, "kube-apiserver"), "--etcd-servers", etcd.Endpoint,
		"--bind-address", at.Address, "--advertise-address", at.Address, "--secure-port", port,
		"--tls-cert-file", cert, "--tls-private-key-file", key,
		"--token-auth-file", tokens, "--authorization-mode", "RBAC",
		"--service-account-key-file", key, "--service-account-signing-key-file", key,
		"--service-account-issuer", "https://kubernetes.invalid", "--disable-admission-plugins", "ServiceAccount",
		"--service-cluster-ip-range", "10.96.0.0/24", "--endpoint-reconciler-type", "none",
		"--shutdown-send-retry-after",
	}
	s.run()
	s.awaitReady()
	return s
}

// StartFakeKubernetes serves a fakeapi.Server in this process. It can't be stopped or frozen.
func StartFakeKubernetes(t testing.TB) *Store { return ServeKubernetes(t, fakeapi.New()) }

// ServeKubernetes serves a handler of the Kubernetes API in this process until the test ends.
func ServeKubernetes(t testing.TB, api http.Handler) *Store {
	server := httptest.NewUnstartedServer(api)
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // abandoned handshakes are normal
	server.StartTLS()
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return &Store{Backend: Kubernetes, Endpoint: server.URL, t: t, http: insecureClient(t)}
}

func insecureClient(t testing.TB) *http.Client {
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}} // of the test's own server
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// Kubeconfig writes a kubeconfig file for the API server, reached at endpoint, and returns its name.
func (s *Store) Kubeconfig(endpoint, namespace, user string) string {
	s.t.Helper()
	config := fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": %q, "insecure-skip-tls-verify": true}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": %q}}],
		"users": [{"name": "test", "user": {"token": %q}}]}`, endpoint, namespace, user)
	return TempFile(s.t, "kubeconfig", config)
}

// Request sends a request to the API server and returns the status and the body of the answer.
// body is JSON text or a value to encode, nil for none. A PATCH is a JSON Patch if the body is
// an array, and a merge patch otherwise. The status is 0 if there is no answer.
func (s *Store) Request(user, method, path string, body any) (status int, answer []byte) {
	var encoded []byte
	var err error
	if text, ok := body.(string); ok {
		encoded = []byte(text)
	} else if body != nil {
		if encoded, err = json.Marshal(body); err != nil {
			return 0, []byte(err.Error())
		}
	}
	req, err := http.NewRequest(method, s.Endpoint+path, bytes.NewReader(encoded))
	if err != nil {
		return 0, []byte(err.Error())
	}
	req.Header.Set("Authorization", "Bearer "+user)
	switch {
	case method != http.MethodPatch:
		req.Header.Set("Content-Type", "application/json")
	case bytes.HasPrefix(encoded, []byte("[")):
		req.Header.Set("Content-Type", "application/json-patch+json")
	default:
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}

	resp, err := s.http.Do(req)
	if err != nil {
		return 0, []byte(err.Error())
	}
	defer resp.Body.Close()
	if answer, err = io.ReadAll(resp.Body); err != nil {
		return 0, []byte(err.Error())
	}
	return resp.StatusCode, answer
}

// Admin is a Request of AdminUser that must succeed.
func (s *Store) Admin(method, path string, body any) []byte {
	s.t.Helper()
	status, answer := s.Request(AdminUser, method, path, body)
	if status/100 != 2 {
		s.t.Fatalf("%s %s: status %d: %s", method, path, status, answer)
	}
	return answer
}

// CreateNamespace creates a namespace in which StolonUser has the role, and waits until that is
// in force.
func (s *Store) CreateNamespace(name string, role Role) {
	s.t.Helper()
	s.Admin(http.MethodPost, "/api/v1/namespaces", fmt.Sprintf(`{"metadata": {"name": %q}}`, name))
	rules := []map[string][]string{{"apiGroups": {""}, "resources": {"limitranges"}, "verbs": {"list"}}} // for the wait
	for resource, verbs := range role {
		rules = append(rules, map[string][]string{"apiGroups": {""}, "resources": {resource}, "verbs": verbs})
	}
	rbac := "/apis/rbac.authorization.k8s.io/v1/namespaces/" + name
	metadata := map[string]string{"name": StolonUser}
	s.Admin(http.MethodPost, rbac+"/roles", map[string]any{"metadata": metadata, "rules": rules})
	s.Admin(http.MethodPost, rbac+"/rolebindings", fmt.Sprintf(`{"metadata": {"name": %[1]q},
		"roleRef": {"kind": "Role", "name": %[1]q}, "subjects": [{"kind": "User", "name": %[1]q}]}`, StolonUser))

	for deadline := time.Now().Add(startTimeout); ; time.Sleep(10 * time.Millisecond) {
		status, answer := s.Request(StolonUser, http.MethodGet, "/api/v1/namespaces/"+name+"/limitranges", nil)
		if status == http.StatusOK {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("the Role in namespace %s is not in force: %s", name, answer)
		}
	}
}

// CreatePod creates the pod of a "keeper", "sentinel" or "proxy" with the labels that 0.17 selects.
func (s *Store) CreatePod(namespace, name, component, cluster string) {
	s.t.Helper()
	s.Admin(http.MethodPost, "/api/v1/namespaces/"+namespace+"/pods", fmt.Sprintf(`{
		"metadata": {"name": %q, "labels": {"component": "stolon-%s", "stolon-cluster": %q}},
		"spec": {"containers": [{"name": "stolon", "image": "stolon"}]}}`, name, component, cluster))
}

// For returns a client of the same API server whose failures end t, a subtest.
func (s *Store) For(t testing.TB) *Store {
	return &Store{Backend: s.Backend, Endpoint: s.Endpoint, t: t, http: s.http}
}

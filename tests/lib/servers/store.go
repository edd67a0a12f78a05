package servers

import (
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// The backends, by their names for --store-backend.
const (
	Etcd       = "etcdv3"
	Consul     = "consul"
	Kubernetes = "kubernetes"
)

// A Store is one server of a store.
type Store struct {
	Backend string // Etcd, Consul or Kubernetes
	// Endpoint is its URL for clients, for --store-endpoints.
	Endpoint string

	health string // the URL that answers with 200 when it serves
	// For a member of an etcd cluster with several: its peer URL, and the proxy between it and its peers.
	peer    string
	between *peerProxy
	process
	gossip string // host:port at which other Consul agents join
}

// StartStore starts the store that $STOLON_TEST_STORE_BACKEND names (default etcd) with the given
// number of members. Consul and Kubernetes have only one, so a test that needs more is skipped.
// "kubernetes-fake" selects the fake API server.
func StartStore(t testing.TB, members int) []*Store {
	t.Helper()
	return StartStoreAt(t, Here, members)
}

// StartStoreAt is StartStore at a given place.
func StartStoreAt(t testing.TB, at Place, members int) []*Store {
	t.Helper()
	switch backend := os.Getenv("STOLON_TEST_STORE_BACKEND"); backend {
	case "", Etcd:
		return StartEtcdClusterAt(t, slices.Repeat([]Place{at}, members))
	case Consul:
		if members > 1 {
			// Job all runs this.
			t.Skip("the tests have one Consul server")
		}
		// A dead sentinel's session ends after twice its TTL.
		return []*Store{startConsul(t, at, nil, map[string]any{"session_ttl_min": "5s"})}
	case Kubernetes, Kubernetes + "-fake":
		if members > 1 {
			// Job all runs this.
			t.Skip("the tests have one Kubernetes API server")
		}
		if backend != Kubernetes {
			return []*Store{StartFakeKubernetes(t)}
		}
		return []*Store{StartKubernetes(t, at)}
	default:
		t.Fatalf("STOLON_TEST_STORE_BACKEND=%s is none of %s, %s and %s", backend, Etcd, Consul, Kubernetes)
		return nil
	}
}

// Endpoints is the members' value for --store-endpoints. With Consul that names a single agent.
func Endpoints(members []*Store) string {
	if members[0].Backend == Consul {
		return members[0].Endpoint
	}

	var urls []string
	for _, m := range members {
		urls = append(urls, m.Endpoint)
	}
	return strings.Join(urls, ",")
}

// Restart stops the server if it is running, starts it with the same data and ports, and waits until
// it serves.
func (s *Store) Restart() {
	s.t.Helper()
	s.Relaunch()
	s.awaitReady()
}

// Relaunch is like Restart, but doesn't wait, because the server may need other members that are down.
func (s *Store) Relaunch() {
	s.t.Helper()
	s.Kill()
	s.start()
}

// AcceptsWrite reports whether an etcd member or a Consul server commits a write within timeout.
func (s *Store) AcceptsWrite(timeout time.Duration) bool {
	method, path, body := http.MethodPost, "/v3/kv/put", `{"key":"cHJvYmU="}` // "probe"
	if s.Backend == Consul {
		method, path = http.MethodPut, "/v1/kv/probe"
	}
	req, err := http.NewRequest(method, s.Endpoint+path, strings.NewReader(body))
	if err != nil {
		return false
	}

	resp, err := (&http.Client{Timeout: timeout}).Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

func (s *Store) awaitReady() {
	s.t.Helper()
	s.awaitOK(s.health)
}

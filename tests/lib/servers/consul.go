package servers

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// StartConsul starts $CONSUL_BIN as a single server and waits until it is the leader. It is stopped
// when the test ends, and its log is printed if the test fails. settings, which may be nil, are added
// to its configuration.
func StartConsul(t testing.TB, settings map[string]any) *Store {
	t.Helper()
	return startConsul(t, Here, nil, settings)
}

// StartConsulTLS starts a Consul that serves https too, with this certificate
// and key, and only to clients whose certificate is signed by an authority in
// clientCA.
func StartConsulTLS(t testing.TB, cert, key, clientCA string) *Store {
	t.Helper()
	port := Port(t)
	c := startConsul(t, Here, map[string]int{"https": port}, map[string]any{
		"verify_incoming_https": true, "cert_file": cert, "key_file": key, "ca_file": clientCA,
	})
	c.Endpoint = fmt.Sprintf("https://127.0.0.1:%d", port)
	return c
}

// StartConsulClusterAt starts one Consul server at each place, and waits until they have a leader. The
// places must have different addresses.
func StartConsulClusterAt(t testing.TB, places []Place) []*Store {
	t.Helper()
	gossipPort := Port(t)
	var members []*Store
	for i, at := range places {
		members = append(members, launchConsul(t, at, map[string]int{"serf_lan": gossipPort}, map[string]any{
			"node_name":        fmt.Sprint("consul", i),
			"bootstrap_expect": len(places),
			"retry_join":       []string{fmt.Sprintf("%s:%d", places[0].Address, gossipPort)},
			"retry_interval":   "1s",
			"session_ttl_min":  "5s",
			// A server that was removed doesn't vote for 10 to 20 s after its return. Another fault in that time
			// would leave no quorum.
			"autopilot": map[string]any{"cleanup_dead_servers": false},
		}))
	}
	for _, m := range members {
		m.awaitReady()
	}
	return members
}

// StartConsulClientAt starts a client agent, and waits until it has joined the cluster of the server.
func StartConsulClientAt(t testing.TB, at Place, server *Store) *Store {
	t.Helper()
	client := launchConsul(t, at, nil, map[string]any{
		"server":         false,
		"node_name":      "client-" + strings.ReplaceAll(at.Address, ".", "-"),
		"retry_join":     []string{server.gossip},
		"retry_interval": "1s",
	})
	client.awaitReady()
	return client
}

// ConsulLeader waits until all members are healthy, and returns the one that is the leader.
func ConsulLeader(t testing.TB, members []*Store) *Store {
	t.Helper()
	members[0].awaitOK(members[0].Endpoint + "/v1/operator/autopilot/health") // 429 until then

	resp, err := http.Get(members[0].Endpoint + "/v1/status/leader")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	var address string
	if err := json.NewDecoder(resp.Body).Decode(&address); err != nil {
		t.Fatalf("read Consul's leader: %v", err)
	}
	for _, m := range members {
		if strings.HasPrefix(address, m.at.Address+":") {
			return m
		}
	}
	t.Fatalf("Consul's leader %q is none of the members", address)
	return nil
}

func startConsul(t testing.TB, at Place, more map[string]int, settings map[string]any) *Store {
	t.Helper()
	single := map[string]any{"bootstrap": true, "node_name": "test"}
	maps.Copy(single, settings)
	c := launchConsul(t, at, more, single)
	c.awaitReady()
	return c
}

// launchConsul starts an agent, by default a server, with additional ports and settings, and doesn't wait for it.
func launchConsul(t testing.TB, at Place, more map[string]int, settings map[string]any) *Store {
	t.Helper()
	bin := os.Getenv("CONSUL_BIN")
	if bin == "" {
		t.Fatal("CONSUL_BIN names no consul; ./test fetches one")
	}
	dir, port := t.TempDir(), Port(t)
	ports := map[string]int{
		"http":     port,
		"server":   Port(t),
		"serf_lan": Port(t),
		"serf_wan": Port(t),
		"dns":      -1,
		"grpc":     -1,
	}
	// Consul 1.14 added a port that has a fixed default. Earlier releases reject its name.
	if help, _ := exec.Command(bin, "agent", "-help").CombinedOutput(); bytes.Contains(help, []byte("-grpc-tls-port")) {
		ports["grpc_tls"] = -1
	}
	maps.Copy(ports, more)
	conf := map[string]any{
		// Consul's recommendation for production; the default of 5 is for small machines.
		"performance": map[string]any{"raft_multiplier": 1},
		"ports":       ports,
		"server":      true,

		"disable_update_check": true, // it would contact a host on the internet
	}
	maps.Copy(conf, settings)
	b, err := json.Marshal(conf)
	if err != nil {
		t.Fatal(err)
	}
	file := WriteFile(t, filepath.Join(dir, "consul.json"), string(b))
	c := &Store{Backend: Consul, Endpoint: fmt.Sprintf("http://%s:%d", at.Address, port)}
	c.process = process{t: t, at: at, name: "consul " + c.Endpoint, log: filepath.Join(dir, "consul.log")}
	c.args = []string{
		bin, "agent", "-bind", at.Address, "-client", at.Address,
		"-data-dir", filepath.Join(cmp.Or(at.Volume, dir), "consul"), "-config-file", file, "-log-level", "warn",
	}
	c.gossip = fmt.Sprintf("%s:%d", at.Address, ports["serf_lan"])
	c.health = c.Endpoint + "/v1/catalog/nodes?consistent" // 500 until it leads
	c.run()
	return c
}

// Command idle measures the load of an idle cluster on its store and its machines: 3 keepers, 3
// sentinels and 3 proxies with the default spec.
//
//	go run ./tests/bench/idle -for 60s -proxies 60
//
// Requests and bytes are etcd's own counts. Connections are those that the
// three instances have logged, including the probes that never log in. Forks are those of the whole machine
// (/proc/stat), so run it alone; PostgreSQL forks for each connection and its own
// background work too. A daemon's CPU time is without its children. With
// STOLON_TEST_STORE_BACKEND=kubernetes it counts the writes of the ConfigMap and their size instead.
//
// As root it re-executes itself as an ordinary user. Package tests/lib/harness describes that, and the
// variables that select other binaries.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

var (
	rest    = flag.Duration("for", time.Minute, "how long to count")
	proxies = flag.Int("proxies", 3, "number of proxies")
)

func main() {
	flag.Parse()
	os.Exit(harness.RunUnprivileged(func() int { return harness.Run(measure) }))
}

func measure(t *harness.Script) {
	parameters := harness.Parameters(map[string]string{"log_connections": "on"})
	c := harness.Start(t, harness.Options{Keepers: 3, Sentinels: 3, Proxies: *proxies,
		Flags: []string{"--store-timeout=5s"}, Spec: harness.Spec{"initMode": "new", "pgParameters": parameters}})
	c.AwaitData(time.Minute, "all proxies are enabled", func(cd *cluster.ClusterData) bool {
		return len(cd.Proxy.Spec.EnabledProxies) == *proxies
	})
	time.Sleep(20 * time.Second) // let the last changes settle
	if c.Server.Backend == servers.Kubernetes {
		measureConfigMap(c)
		return
	}
	start, before := time.Now(), count(t, c)
	time.Sleep(*rest)
	after, seconds := count(t, c), time.Since(start).Seconds()
	at := after.store.Since(before.store)
	for _, method := range cluster.SortedKeys(at.Requests) {
		fmt.Printf("%-30s %9.2f/s\n", "requests "+method, at.Requests[method]/seconds)
	}
	fmt.Printf("%-30s %9.2f/s\n", "reads", at.Reads()/seconds)
	fmt.Printf("%-30s %9.2f/s\n", "writes", at.Writes()/seconds)
	fmt.Printf("%-30s %9.0f/s\n", "bytes to the store", at.Read/seconds)
	fmt.Printf("%-30s %9.0f/s\n", "bytes from the store", at.Written/seconds)
	fmt.Printf("%-30s %9.2f/s\n", "connections to PostgreSQL", (after.connections-before.connections)/seconds)
	fmt.Printf("%-30s %9.2f/s\n", "forks on the machine", (after.forks-before.forks)/seconds)
	for _, name := range cluster.SortedKeys(after.cpu) {
		fmt.Printf("%-30s %9.2f %% of a core\n", "CPU of "+name, 100*(after.cpu[name]-before.cpu[name]).Seconds()/seconds)
	}
}

// measureConfigMap prints the load on a Kubernetes API server, before and after failovers have
// filled the history.
func measureConfigMap(c *harness.Cluster) {
	measure := func(when string) {
		query := fmt.Sprintf("?watch=true&fieldSelector=metadata.name=stolon-cluster-%s&timeoutSeconds=%.0f",
			c.Name, rest.Seconds())
		events := c.Server.Admin(http.MethodGet, "/api/v1/namespaces/"+harness.Namespace+"/configmaps"+query, nil)
		versions := bytes.Count(events, []byte("\n")) // the first is the initial state
		fmt.Printf("%-30s %9.2f writes/s of %d bytes as JSON\n", when, float64(versions-1)/rest.Seconds(),
			len(events)/versions)
	}
	measure("new cluster")
	for range 3 {
		master, _ := c.Roles()
		master.KillBoth()
		c.AwaitNewMaster(time.Minute, master)
		master.Start()
		c.AwaitHealthy(2*time.Minute, len(c.Keepers))
	}
	time.Sleep(20 * time.Second)
	measure("after three failovers")
}

type counts struct {
	store              servers.Counts
	connections, forks float64
	cpu                map[string]time.Duration // by the name of the daemon
}

// count reads every counter.
func count(t *harness.Script, c *harness.Cluster) counts {
	t.Helper()
	got := counts{cpu: map[string]time.Duration{}}
	var err error
	if got.store, err = c.Server.Counts(); err != nil {
		t.Fatal(err)
	}
	for _, k := range c.Keepers {
		got.connections += float64(strings.Count(k.Log(), "connection received:"))
		got.cpu[k.Name] = harness.CPUTime(t, k.PID())
	}
	for _, s := range c.Sentinels {
		got.cpu[s.Name] = harness.CPUTime(t, s.PID())
	}
	for _, p := range c.Proxies {
		got.cpu[p.Name] = harness.CPUTime(t, p.PID())
	}
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		t.Fatal(err)
	}
	_, forks, _ := strings.Cut(string(stat), "\nprocesses ")
	forks, _, _ = strings.Cut(forks, "\n")
	got.forks = number(t, forks)
	return got
}

func number(t *harness.Script, s string) float64 {
	t.Helper()
	n, err := strconv.ParseFloat(strings.TrimSpace(s), 64)
	if err != nil {
		t.Fatalf("count: %v", err)
	}
	return n
}

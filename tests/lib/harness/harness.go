// Package harness runs complete clusters from the binaries: a store, keepers with PostgreSQL,
// sentinels, proxies and stolonctl. It starts, stops, kills and freezes them, queries them through SQL
// and the store, and waits for conditions. All processes are stopped when the test ends.
//
// The logs of a failed test are printed. If STOLON_TEST_LOGS names a directory, the logs of every test
// are saved there.
//
// Begin with Start, which returns a healthy Cluster.
package harness

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/daemon"
	"stolon/internal/store"
	"stolon/tests/lib/servers"
)

// Spec is a cluster spec in its JSON form.
type Spec map[string]any

// FastSpec returns the spec that most tests use, with short intervals and fsync off, merged with more. Its replication
// is that of a new cluster: synchronous, with a minimum of 0.
func FastSpec(more Spec) Spec {
	s := Spec{
		"initMode":           "new",
		"sleepInterval":      "2s",
		"failInterval":       "5s",
		"convergenceTimeout": "30s",
		"proxyCheckInterval": "1s",
		"proxyTimeout":       "5s",
		"maxStandbyLag":      50 * 1024,
		"pgParameters":       Parameters(nil),
	}
	maps.Copy(s, more)
	return s
}

// Parameters returns the pgParameters of FastSpec, merged with more.
func Parameters(more map[string]string) map[string]string {
	p := map[string]string{
		"log_destination":   "stderr",
		"logging_collector": "false",
		"fsync":             "off",
		"autovacuum":        "off", // it would write WAL at unpredictable times
		"shared_buffers":    "16MB",
	}
	maps.Copy(p, more)
	return p
}

// Options configures a cluster.
type Options struct {
	Keepers   int
	Sentinels int // default 1
	Proxies   int
	Spec      Spec // default FastSpec(nil)
	Members   int  // of the store; default 1
	// Kubernetes selects that store: the real API server if $STOLON_TEST_STORE_BACKEND names it, otherwise
	// the fake.
	Kubernetes bool
	// Store selects the members of an existing store.
	Store []*servers.Store
	// TLS selects an existing store that requires client certificates. With Store, it only has the clients' files.
	TLS *TLS
	// BeforeStart is called when the store is running, before any other process starts.
	BeforeStart func(*Cluster)
	// Keeper is called for each keeper before it starts.
	Keeper func(*Keeper)
	// Flags that every process gets; by default --store-timeout=1s.
	Flags []string
	// Relays puts a relay between each process and the store.
	Relays bool
	// Metrics makes every daemon serve its metrics, for Process.Metric.
	Metrics bool
	// NoWait makes Start return as soon as all processes are started.
	NoWait bool
	// Place is where the process of this name runs: "store", "keeper0",
	// "sentinel0", "proxy0" and so on. By default all run in servers.Here.
	Place func(name string) servers.Place
}

// TLS is a store that requires client certificates, and the clients' files.
type TLS struct {
	Server                    *servers.Store
	CAFile, CertFile, KeyFile string
}

// A Cluster is a store and the processes of one stolon cluster.
type Cluster struct {
	Name      string
	Dir       string
	Server    *servers.Store   // the first of Members
	Members   []*servers.Store // the store
	Store     *store.Client
	Keepers   []*Keeper
	Sentinels []*Sentinel
	Proxies   []*Proxy
	Password  string // of the superuser
	// ClientOptions are further keywords in the superuser's connection string.
	ClientOptions string

	t       testing.TB
	flags   []string
	relays  bool
	metrics bool
	spec    string // its file
	pgBin   string // replaces PGBin for the keepers, unless it is empty
	place   func(name string) servers.Place
}

// A Sentinel is a sentinel process.
type Sentinel struct {
	*Process
	// InitialSpec is the file for --initial-cluster-spec; "" is none.
	InitialSpec string
	// Flags replace or follow the usual ones at the next Start.
	Flags []string
	c     *Cluster
}

// Start starts the sentinel.
func (s *Sentinel) Start() {
	s.t.Helper()
	args := s.c.storeFlags(s.Relay)
	if s.InitialSpec != "" {
		args = append(args, "--initial-cluster-spec="+s.InitialSpec)
	}
	s.start(override(args, s.Flags)...)
}

// UID returns the uid of the latest run, from its log.
func (s *Sentinel) UID() string { return uidIn(s.Process, "sentinel uid") }

// A Proxy is a proxy process.
type Proxy struct {
	*Process
	Port  string
	Flags []string
	c     *Cluster
}

// Start starts the proxy.
func (p *Proxy) Start() {
	p.t.Helper()
	p.start(override(append(p.c.storeFlags(p.Relay), "--listen-address="+p.place.Address, "--port="+p.Port), p.Flags)...)
}

// UID returns the uid of the latest run, from its log.
func (p *Proxy) UID() string { return uidIn(p.Process, "proxy uid") }

// SQL returns a superuser client that connects through the proxy.
func (p *Proxy) SQL() Server {
	s := Server{Host: p.place.Address, Port: p.Port, User: Superuser, Password: p.c.Password, t: p.t, cluster: p.c}
	return s.With(p.c.ClientOptions)
}

func uidIn(p *Process, msg string) string {
	p.t.Helper()
	p.AwaitLog(10*time.Second, 0, msg)
	log := p.Log()
	line, _, _ := strings.Cut(log[strings.LastIndex(log, msg):], "\n")
	var fields struct{ UID string }
	if err := json.Unmarshal([]byte(line[strings.Index(line, "{"):]), &fields); err != nil {
		p.t.Fatalf("%s: uid in %q: %v", p.Name, line, err)
	}
	return fields.UID
}

// New starts a store and returns a cluster without processes.
func New(t testing.TB) *Cluster {
	t.Helper()
	return newOn(t, servers.StartStore(t, 1), &TLS{})
}

// Sibling returns another cluster without processes, in the same store.
func (c *Cluster) Sibling(name string) *Cluster {
	c.t.Helper()
	if c.Server.Backend == servers.Kubernetes {
		// Job all runs this.
		c.t.Skip("the tests have one cluster per Kubernetes API server")
	}
	other := newOn(c.t, c.Members, &TLS{})
	other.Name = name
	other.Store = store.NewClient(other.Store.Raw().Backend, "stolon/cluster", name)
	return other
}

func newOn(t testing.TB, members []*servers.Store, files *TLS) *Cluster {
	t.Helper()
	c := &Cluster{
		Name:     "test",
		Password: SuperuserPassword,
		Dir:      t.TempDir(),
		t:        t,
		Server:   members[0],
		Members:  members,
		flags:    []string{"--store-timeout=1s"},
		place:    func(string) servers.Place { return servers.Here },
	}
	for role, password := range map[string]string{"su": SuperuserPassword, "repl": ReplicationPassword} {
		servers.WriteFile(t, c.passwordFile(role), password)
	}
	config := daemon.StoreConfig{
		Backend: c.Server.Backend, Endpoints: servers.Endpoints(c.Members), Timeout: 2 * time.Second,
		CAFile: files.CAFile, CertFile: files.CertFile, KeyFile: files.KeyFile,
	}
	if c.Server.Backend == servers.Kubernetes {
		c.Server.CreateNamespace(Namespace, servers.StolonRole())
		config.ResourceKind = "configmap"
		config.Kubeconfig = c.kubeconfig(nil)
		config.ClusterName = c.Name
	}
	b, err := daemon.OpenBackend(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	c.Store = store.NewClient(b, config.Prefix("stolon/cluster"), c.Name)
	t.Cleanup(func() {
		if t.Failed() {
			c.showData()
		}
	})
	return c
}

// Start starts a cluster and waits until it is healthy: as many standbys as maxStandbysPerSender
// allows follow the master, and every proxy routes to it.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := o.cluster(t)
	if o.Spec == nil {
		o.Spec = FastSpec(nil)
	}
	c.spec, c.relays = c.WriteSpec(o.Spec), o.Relays
	c.metrics = o.Metrics
	if o.allowsTemplate() && claimTemplate(t) {
		c.useTemplate()
	}
	if o.BeforeStart != nil {
		o.BeforeStart(c)
	}
	for range max(o.Sentinels, 1) {
		c.AddSentinel(c.spec).Start()
	}
	for range o.Keepers {
		k := c.AddKeeper()
		if o.Keeper != nil {
			o.Keeper(k)
		}
		k.Start()
	}
	for range o.Proxies {
		c.AddProxy().Start()
	}
	if o.NoWait {
		return c
	}
	standbys := o.Keepers - 1
	if m, ok := o.Spec["maxStandbysPerSender"].(int); ok {
		standbys = min(standbys, m)
	}
	c.AwaitHealthy(3*time.Minute, 1+standbys)
	return c
}

// cluster returns a cluster with the selected store and no processes.
func (o Options) cluster(t testing.TB) *Cluster {
	t.Helper()
	var c *Cluster
	if o.Store != nil {
		c = newOn(t, o.Store, cmp.Or(o.TLS, &TLS{}))
	} else if o.Kubernetes && os.Getenv("STOLON_TEST_STORE_BACKEND") != servers.Kubernetes {
		c = newOn(t, []*servers.Store{servers.StartFakeKubernetes(t)}, &TLS{})
	} else if o.TLS == nil {
		at := servers.Here
		if o.Place != nil {
			at = o.Place("store")
		}
		c = newOn(t, servers.StartStoreAt(t, at, max(o.Members, 1)), &TLS{})
	} else {
		c = newOn(t, []*servers.Store{o.TLS.Server}, o.TLS)
	}
	if o.Place != nil {
		c.place = o.Place
	}
	if o.Flags != nil {
		c.flags = o.Flags
	}
	if o.TLS != nil {
		c.flags = append(
			slices.Clone(c.flags),
			"--store-ca-file="+o.TLS.CAFile,
			"--store-cert-file="+o.TLS.CertFile,
			"--store-key="+o.TLS.KeyFile,
		)
	}
	return c
}

// WriteSpec writes a spec to a file of its own and returns its name.
func (c *Cluster) WriteSpec(s Spec) string {
	c.t.Helper()
	f, err := os.CreateTemp(c.Dir, "spec-*.json")
	if err != nil {
		c.t.Fatal(err)
	}
	if err := errors.Join(json.NewEncoder(f).Encode(s), f.Close()); err != nil {
		c.t.Fatal(err)
	}
	return f.Name()
}

// AddSentinel adds a sentinel without starting it.
func (c *Cluster) AddSentinel(initialSpec string) *Sentinel {
	name := "sentinel" + strconv.Itoa(len(c.Sentinels))
	s := &Sentinel{
		Process:     newProcess(c.t, c.Dir, c.place(name), name, os.Getenv("STSENTINEL_BIN")),
		InitialSpec: initialSpec,
		c:           c,
	}
	c.applyOptions(s.Process)
	c.createPod(s.Process, "sentinel")
	c.Sentinels = append(c.Sentinels, s)
	return s
}

// AddKeeper adds a keeper without starting it.
func (c *Cluster) AddKeeper() *Keeper {
	c.t.Helper()
	uid := "keeper" + strconv.Itoa(len(c.Keepers))
	k := &Keeper{
		Process: newProcess(c.t, c.Dir, c.place(uid), uid, os.Getenv("STKEEPER_BIN")), UID: uid,
		Port: strconv.Itoa(servers.Port(c.t)), DataDir: filepath.Join(cmp.Or(c.place(uid).Volume, c.Dir), uid), c: c,
		peerPort: strconv.Itoa(servers.Port(c.t)),
	}
	c.applyOptions(k.Process)
	c.createPod(k.Process, "keeper")
	c.t.Cleanup(k.destroy)
	c.Keepers = append(c.Keepers, k)
	return k
}

// AddProxy adds a proxy without starting it.
func (c *Cluster) AddProxy() *Proxy {
	c.t.Helper()
	name := "proxy" + strconv.Itoa(len(c.Proxies))
	p := &Proxy{
		Process: newProcess(c.t, c.Dir, c.place(name), name, os.Getenv("STPROXY_BIN")),
		Port:    strconv.Itoa(servers.Port(c.t)),
		c:       c,
	}
	c.applyOptions(p.Process)
	c.createPod(p.Process, "proxy")
	c.Proxies = append(c.Proxies, p)
	return p
}

// applyOptions gives a new daemon its relay and its metrics address, if the cluster has those.
func (c *Cluster) applyOptions(p *Process) {
	if c.relays {
		p.Relay = servers.StartRelay(c.t, c.Server)
	}
	if c.metrics {
		p.metricsAddress = p.place.Address + ":" + strconv.Itoa(servers.Port(c.t))
	}
}

// storeFlags are the flags that all programs share.
func (c *Cluster) storeFlags(by *servers.Relay) []string {
	endpoints := servers.Endpoints(c.Members)
	if by != nil {
		endpoints = by.Endpoint
	}
	flags := []string{"--cluster-name=" + c.Name, "--store-backend=" + c.Server.Backend, "--store-endpoints=" + endpoints}
	if c.Server.Backend == servers.Kubernetes {
		flags = append(flags, "--kube-resource-kind=configmap")
	}
	return append(flags, c.flags...)
}

// ctlArgs returns the command line of stolonctl. It keeps the default --store-timeout: the daemons retry after their
// short one, but a command fails.
func (c *Cluster) ctlArgs(args []string) []string {
	return append(override(c.storeFlags(nil), []string{"--store-timeout"}), args...)
}

// Environment returns the variables that point stolonctl in a script to the cluster.
func (c *Cluster) Environment() []string {
	env := []string{
		"STOLONCTL_CLUSTER_NAME=" + c.Name,
		"STOLONCTL_STORE_BACKEND=" + c.Server.Backend,
		"STOLONCTL_STORE_ENDPOINTS=" + servers.Endpoints(c.Members),
	}
	if c.Server.Backend == servers.Kubernetes {
		env = append(env, "STOLONCTL_KUBE_RESOURCE_KIND=configmap", "STOLONCTL_KUBECONFIG="+c.kubeconfig(nil))
	}
	return env
}

func (c *Cluster) passwordFile(role string) string { return filepath.Join(c.Dir, role+".password") }

// RunCtl runs stolonctl and returns what it wrote and its exit status.
func (c *Cluster) RunCtl(stdin string, args ...string) (stdout, stderr string, code int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Getenv("STCTL_BIN"), c.ctlArgs(args)...)
	cmd.Env = append(cmd.Environ(), c.Environment()...)
	var out, errs bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &out, &errs
	var exit *exec.ExitError
	if err := cmd.Run(); err != nil && !errors.As(err, &exit) {
		c.t.Fatalf("stolonctl: %v", err)
	}
	return out.String(), errs.String(), cmd.ProcessState.ExitCode()
}

// StartCtl starts a stolonctl that runs until it is stopped.
func (c *Cluster) StartCtl(args ...string) *Process {
	c.t.Helper()
	p := newProcess(c.t, c.Dir, servers.Here, "stolonctl", os.Getenv("STCTL_BIN"))
	p.env = c.Environment
	p.start(c.ctlArgs(args)...)
	return p
}

// Ctl runs stolonctl, which must succeed.
func (c *Cluster) Ctl(args ...string) string {
	c.t.Helper()
	stdout, stderr, code := c.RunCtl("", args...)
	if code != 0 {
		c.t.Fatalf("stolonctl %s: exit status %d: %s%s", strings.Join(args, " "), code, stdout, stderr)
	}
	return stdout
}

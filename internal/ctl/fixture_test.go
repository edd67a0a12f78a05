package ctl

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// A fixture runs stolonctl against an in-memory store.
type fixture struct {
	t       *testing.T
	server  *memory.Server
	store   *store.Client // the test's own
	hook    memory.Hook   // of stolonctl's client
	env     map[string]string
	stdout  io.Writer // if not nil, replaces the captured stdout
	stdin   io.Reader // if not nil, replaces the argument of run
	openErr error     // returned by System.OpenStore
	editor  func(file string) error

	// daemons runs the goroutines that act as keepers or sentinels. stolonctl may see their last write,
	// and the test may end, before that write has returned.
	daemons sync.WaitGroup
	// signals replaces System.Signals.
	signals func() (context.Context, func())
	// columns is the width of the terminal on stdout; 0 if there is none.
	columns int
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{
		t:       t,
		server:  memory.New(),
		signals: func() (context.Context, func()) { return context.Background(), func() {} },
		env:     map[string]string{"STOLONCTL_CLUSTER_NAME": "bench", "STOLONCTL_STORE_BACKEND": "etcdv3"},
	}
	f.store = store.NewClient(f.server.Client("test", nil), "stolon/cluster", "bench")
	t.Cleanup(func() {
		f.daemons.Wait()
		_ = f.store.Close()
	})
	return f
}

type result struct {
	code           int
	stdout, stderr string
}

// run runs stolonctl with that standard input.
func (f *fixture) run(stdin string, args ...string) result {
	f.t.Helper()
	var out, stderr bytes.Buffer
	stdout := f.stdout
	if stdout == nil {
		stdout = &out
	}
	in := f.stdin
	if in == nil {
		in = strings.NewReader(stdin)
	}
	code := Run(args, f.system(in, stdout, &stderr))
	return result{code, out.String(), stderr.String()}
}

// system returns the System of a stolonctl that uses the fixture's store.
func (f *fixture) system(stdin io.Reader, stdout, stderr io.Writer) System {
	return System{
		Stdin:    stdin,
		Stdout:   stdout,
		Stderr:   stderr,
		Terminal: func() (int, bool) { return f.columns, f.columns > 0 },
		Getenv:   func(name string) string { return f.env[name] },
		Edit:     f.editor,
		User:     func() string { return "ann@db1" },
		Now:      func() time.Time { return time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC) },
		NewUID:   func() string { return "0badcafe" },
		OpenStore: func(c *daemon.CommonFlags) (*store.Client, error) {
			if f.openErr != nil {
				return nil, f.openErr
			}
			return store.NewClient(f.server.Client("stolonctl", f.hook), c.StorePrefix, c.ClusterName), nil
		},
		Signals: f.signals,
	}
}

// announcingCommands print their effects or results to stderr.
var announcingCommands = []string{
	"clusterdata", "edit", "failkeeper", "init", "pause", "promote", "removekeeper", "resume", "switchover", "update",
}

// mustRun requires success and an empty stderr, and returns stdout. The stderr of announcingCommands must only be free
// of warnings.
func (f *fixture) mustRun(stdin string, args ...string) string {
	f.t.Helper()
	r := f.run(stdin, args...)
	announces := len(args) > 0 && slices.Contains(announcingCommands, args[0]) && !strings.Contains(r.stderr, "WARNING")
	if r.code != 0 || (r.stderr != "" && !announces) {
		f.t.Fatalf("stolonctl %q: exit code %d, stderr %q", args, r.code, r.stderr)
	}
	return r.stdout
}

// mustFail requires exit code 1, an unchanged store, and a line on stderr that begins with message: scripts for 0.17
// match the beginning.
func (f *fixture) mustFail(message string, stdin string, args ...string) result {
	f.t.Helper()
	before := f.server.Revision()
	r := f.run(stdin, args...)
	if r.code != 1 || !strings.Contains("\n"+r.stderr, "\n"+message) {
		f.t.Errorf("stolonctl %q: exit code %d, stderr %q, want 1 and a line %q", args, r.code, r.stderr, message)
	}
	if f.server.Revision() != before {
		f.t.Errorf("stolonctl %q failed and wrote", args)
	}
	return r
}

func (f *fixture) put(key, value string) {
	f.t.Helper()
	if _, err := f.store.Raw().Commit(context.Background(), nil, []kv.Op{{Key: key, Value: []byte(value)}}); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) data() *cluster.ClusterData {
	f.t.Helper()
	cd, _, err := f.store.ClusterData(f.t.Context())
	if err != nil || cd == nil {
		f.t.Fatalf("cluster data %v, %v", cd, err)
	}
	return cd
}

// load fills the store with the keys of a cluster of 0.17 from testdata.
func (f *fixture) load(name string) {
	f.t.Helper()
	var kvs map[string]json.RawMessage
	if err := json.Unmarshal(testdata(f.t, name+".store.json"), &kvs); err != nil {
		f.t.Fatal(err)
	}
	for _, key := range cluster.SortedKeys(kvs) {
		var text string // the leader's UID is stored as plain text
		if json.Unmarshal(kvs[key], &text) != nil {
			text = string(kvs[key])
		}
		f.put(key, text)
	}
}

// awaitOperation returns the operation of that kind once it is submitted. It reports false if the test ends first.
func (f *fixture) awaitOperation(kind cluster.OperationKind) (cluster.Operation, bool) {
	for requests := range f.store.WatchRequests(f.t.Context()) {
		if op, ok := requests.Operations[kind]; ok {
			return op, true
		}
	}
	return cluster.Operation{}, false
}

// putResult writes a result as the leading sentinel does.
func (f *fixture) putResult(kind cluster.OperationKind, result cluster.Result) {
	f.t.Helper()
	state := cluster.LeaderState{Results: cluster.Results{kind: result}}
	f.put(f.store.Raw().ExtKey(store.ExtState), string(store.Encode(state)))
}

func containsAll(text string, parts ...string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}

func testdata(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// upgradeProcesses makes the keepers and sentinels of 0.17 announce the protocol of this version.
func (f *fixture) upgradeProcesses() {
	f.t.Helper()
	st, err := f.store.State(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	for uid, info := range st.Sentinels {
		info.InfoUID, info.Protocol = "i", cluster.CurrentProtocol
		f.put(f.store.Raw().SentinelKey(uid), string(store.Encode(info)))
	}
	for uid, info := range st.Keepers {
		info.Protocol = cluster.CurrentProtocol
		f.put(f.store.Raw().KeeperKey(uid), string(store.Encode(info)))
	}
	f.publishCandidates("keeper0", "keeper2")
}

// publishCandidates makes the sentinels publish that these keepers could replace the master.
func (f *fixture) publishCandidates(keepers ...string) {
	f.t.Helper()
	verdicts := &cluster.Verdicts{Master: f.data().Cluster.Status.Master, Candidates: keepers}
	if len(keepers) == 0 {
		verdicts.WhyNoCandidate = "no other healthy standby is close enough to it"
	}
	f.publishVerdicts(verdicts)
}

// publishVerdicts makes the sentinels publish these verdicts on the present heartbeats.
func (f *fixture) publishVerdicts(verdicts *cluster.Verdicts) {
	f.t.Helper()
	st, err := f.store.State(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}

	verdicts.ReportedOutage = st.ReportedOutage(verdicts.SilentKeepers, verdicts.SilentProxies)
	verdicts.Outage = verdicts.ReportedOutage
	for uid, info := range st.Sentinels {
		info.Protocol, info.Verdicts = cluster.CurrentProtocol, verdicts
		f.put(f.store.Raw().SentinelKey(uid), string(store.Encode(info)))
	}
}

// markStopping makes the keeper report that it is shutting down.
func (f *fixture) markStopping(keeper string) {
	f.t.Helper()
	f.updateKeeperInfo(keeper, func(info *cluster.KeeperInfo) { info.Stopping = true })
}

// markStreaming makes the keeper report that its standby is streaming.
func (f *fixture) markStreaming(keeper string) {
	f.t.Helper()
	f.updateKeeperInfo(keeper, func(info *cluster.KeeperInfo) { info.PostgresState.ReceiverUp = true })
}

// updateKeeperInfo changes the keeper's published info.
func (f *fixture) updateKeeperInfo(keeper string, change func(*cluster.KeeperInfo)) {
	f.t.Helper()
	st, err := f.store.State(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}

	// The store's client shares decoded values among its readers, so change a deep copy.
	var info cluster.KeeperInfo
	if err := json.Unmarshal(store.Encode(st.Keepers[keeper]), &info); err != nil {
		f.t.Fatal(err)
	}
	change(&info)
	f.put(f.store.Raw().KeeperKey(keeper), string(store.Encode(info)))
}

// elect makes the keeper's DB the master.
func (f *fixture) elect(keeper string) {
	f.t.Helper()
	cd := f.data()
	db := cd.DBOf(keeper)
	db.Spec.Role, db.Spec.FollowConfig = cluster.RoleMaster, nil
	cd.Cluster.Status.Master, cd.Proxy.Spec.MasterDBUID = db.UID, db.UID
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
}

// delayedAnswer is a standard input that calls do before it answers a prompt.
type delayedAnswer struct {
	do   func()
	text io.Reader
}

func (a *delayedAnswer) Read(b []byte) (int, error) {
	if a.do != nil {
		a.do()
		a.do = nil
	}
	return a.text.Read(b)
}

func yesAfter(do func()) io.Reader { return &delayedAnswer{do: do, text: strings.NewReader("yes\n")} }

package ctl

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/cluster/clustertest"
	"stolon/internal/daemon"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

func TestInit(t *testing.T) {
	const overwrite = "WARNING: The databases managed by the keepers will be overwritten depending on the provided " +
		"cluster spec.\n"
	const removed = "WARNING: The current cluster data will be removed\n"
	const question = "Are you sure you want to continue? [yes/no] "
	f := newFixture(t)
	if out := f.mustRun("yes\n", "init"); out != overwrite+question {
		t.Errorf("init printed %q", out)
	}
	want := `{"formatVersion":1,"changeTime":"0001-01-01T00:00:00Z","cluster":{"uid":"0badcafe","generation":1,` +
		`"changeTime":"2026-01-02T03:04:05Z",` +
		`"spec":{"synchronousReplication":true,"minSynchronousStandbys":0,` +
		`"additionalWalSenders":null,"additionalMasterReplicationSlots":null,"initMode":"new",` +
		`"pgParameters":{"password_encryption":"scram-sha-256","ssl":"on"},"pgHBA":null,` +
		`"automaticPgRestart":null,"syncLogicalSlots":true,"syncLogicalSlotsOnDemand":true},` +
		`"status":{"phase":"initializing","automaticMinimum":true}},` +
		`"keepers":{},"dbs":{},"proxy":{"changeTime":"0001-01-01T00:00:00Z","spec":{},"status":{}}}`
	if got := string(store.Encode(f.data())); got != want {
		t.Errorf("init wrote\n%s\nwant\n%s", got, want)
	}
	before := f.server.Revision()
	const declined = removed + overwrite + question + "exiting\n"
	if out := f.mustRun("no\n", "init", "--replace"); out != declined || f.server.Revision() != before {
		t.Errorf("init declined printed %q, revision %d to %d", out, before, f.server.Revision())
	}
	r := f.mustFail("error reading input: EOF; --yes continues without asking\n", "y\nYES\n", "init", "--replace")
	if again := "Please enter 'yes' or 'no'\n" + question; r.stdout != removed+overwrite+question+again+again {
		t.Errorf("init with invalid answers printed %q", r.stdout)
	}
	out := f.mustRun("", "init", "-y", "--replace", `{"initMode":"new","maxStandbys":3}`)
	if out != removed+overwrite || *f.data().Cluster.Spec.MaxStandbys != 3 {
		t.Errorf("init -y printed %q", out)
	}
	f.mustRun(`{"initMode":"new","maxStandbys":4}`, "init", "-y", "--replace", "-f", "-")
	if *f.data().Cluster.Spec.MaxStandbys != 4 {
		t.Error("init -f - didn't read standard input")
	}
	f.mustRun("", "init", "-y", "--replace", "--file", "testdata/sync.spec.json")
	if !*f.data().Cluster.Spec.SynchronousReplication {
		t.Error("init --file didn't read the file")
	}
	for message, args := range map[string][]string{
		"too many arguments": {"a", "b"},
		"only one of cluster spec provided as argument or file must provided (--file/-f option)": {"{}", "-f", "x"},
		"failed to unmarshal cluster spec: unexpected end of JSON input":                         {""},
		"failed to unmarshal cluster spec: the spec is null":                                     {"null"},
		"invalid cluster spec: initMode undefined":                                               {"{}"},
		`invalid cluster spec: pgParameters: "a\nb" is not a valid parameter name`: {
			`{"initMode":"new","pgParameters":{"a\nb":"1"}}`,
		},
		"invalid cluster spec: unknown field synchronous_replication; did you mean synchronousReplication?": {
			`{"initMode":"new","synchronous_replication":true}`,
		},
		"cannot read file: open testdata/none: ":                               {"-f", "testdata/none"},
		"failed to unmarshal cluster spec: sleepInterval: expected a duration": {`{"sleepInterval":5}`},
	} {
		if r := f.mustFail(message, "", append([]string{"init"}, args...)...); r.stdout != "" {
			t.Errorf("init %q prompted before it validated the spec: %q", args, r.stdout)
		}
	}
	r = f.run("", "init", "-y", "--replace", `{"initMode":"new","checkPgrewind":1}`)
	if r.code != 0 || !strings.Contains(r.stderr, `no field "checkPgrewind"`) {
		t.Errorf("init with the field of a fork: %+v", r)
	}
}

func TestRestoredClusterWarnsThatArchivingIsOff(t *testing.T) {
	const off = "this cluster does not archive its WAL"
	f := newFixture(t)
	r := f.run("", "init", "-y",
		`{"initMode":"pitr","pitrConfig":{"dataRestoreCommand":"x","archiveRecoverySettings":{"restoreCommand":"y"}}}`)
	if r.code != 0 || !strings.Contains(r.stderr, "WARNING: "+off) {
		t.Errorf("init: %+v", r)
	}
	if out := f.mustRun("", "status"); !strings.Contains(out, off) {
		t.Errorf("status printed\n%s", out)
	}
	f.mustRun("", "update", "--patch", `{"pgParameters":{"archive_mode":"off"}}`)
	if out := f.mustRun("", "status"); strings.Contains(out, off) {
		t.Errorf("status printed, though that is intended,\n%s", out)
	}
}

func TestInitFailsIfClusterIsCreatedConcurrently(t *testing.T) {
	f := newFixture(t)
	f.hook = func(_ context.Context, r memory.Request) error {
		if r.Kind == memory.Commit && r.Stage == memory.Before {
			f.load("async")
		}
		return nil
	}
	if r := f.run("", "init", "-y"); r.code != 1 || !strings.Contains(r.stderr, "cannot update cluster data: ") {
		t.Errorf("init at the same time as another: %+v", r)
	}
	if uid := f.data().Cluster.UID; uid == "0badcafe" {
		t.Error("init wrote over the other's cluster")
	}
}

// See protocol.md K30.
func TestInitAllowsDiscardingOnlyIfItReplacesOrBringsData(t *testing.T) {
	const pitr = `{"initMode":"pitr","pitrConfig":{"dataRestoreCommand":"x"}}`
	const existing = `{"initMode":"existing","existingConfig":{"keeperUID":"k"}}`
	for name, tt := range map[string]struct {
		stored, spec string
		want         bool
	}{
		"new in an empty store":      {"", defaultInitSpec, false},
		"new over data of nothing":   {`{"formatVersion":1}`, defaultInitSpec, false},
		"new over a cluster":         {`{"formatVersion":1,"cluster":{"uid":"old"}}`, defaultInitSpec, true},
		"new over corrupt data":      {"{", defaultInitSpec, true},
		"pitr in an empty store":     {"", pitr, true},
		"existing in an empty store": {"", existing, true},
	} {
		f := newFixture(t)
		if tt.stored != "" {
			f.put(f.store.Raw().ClusterDataKey(), tt.stored)
		}
		r := f.run("", "init", "--yes", "--replace", tt.spec)
		record, err := f.store.InitRecord().Get(t.Context())
		if r.code != 0 || err != nil {
			t.Fatalf("%s: %+v, %v", name, r, err)
		}
		if got := record.Value != nil; got != tt.want || got == strings.Contains(r.stderr, "no keeper's data is discarded") {
			t.Errorf("%s: allowed: %t, want %t; init printed %q", name, got, tt.want, r.stderr)
		}
	}
}

func TestInitIfNotExistsKeepsAConcurrentlyCreatedCluster(t *testing.T) {
	f := newFixture(t)
	f.stdin = yesAfter(func() { f.load("async") })
	if r := f.run("", "init", "--if-not-exists"); r.code != 0 || f.data().Cluster.UID == "0badcafe" {
		t.Errorf("init --if-not-exists at the same time as another: %+v, cluster %s", r, f.data().Cluster.UID)
	}

	f.put(f.store.Raw().ClusterDataKey(), "{")
	f.mustFail("--if-not-exists doesn't replace the cluster data", "", "init", "--yes", "--if-not-exists")
}

// The operator has agreed to replace the cluster that was there when the question was asked.
func TestInitReplacesOnlyTheConfirmedCluster(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	theirs := cluster.New("another", f.data().Cluster.Spec, f.system(nil, nil, nil).Now())
	f.stdin = yesAfter(func() { f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(theirs))) })
	r := f.run("", "init", "--replace")
	if r.code != 1 || !strings.Contains(r.stderr,
		"the cluster data was created or replaced in the meantime; nothing was written") {
		t.Errorf("init when another user has created a cluster before the answer: %+v", r)
	}
	if uid := f.data().Cluster.UID; uid != "another" {
		t.Errorf("the cluster data is that of %s", uid)
	}
	// Writes of the same cluster's sentinel during the prompt are no obstacle.
	f.stdin = yesAfter(func() { f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(theirs))) })
	if r := f.run("", "init", "--replace"); r.code != 0 || f.data().Cluster.UID != "0badcafe" {
		t.Errorf("init when the same cluster has changed before the answer: %+v", r)
	}
}

// recorder is a backend that records each write, so that it can be replayed.
type recorder struct {
	kv.Backend
	replays        []func(context.Context) error
	dropsResponses bool
}

func (r *recorder) Commit(ctx context.Context, conds []kv.Condition, ops []kv.Op) (int64, error) {
	r.replays = append(r.replays, func(ctx context.Context) error {
		_, err := r.Backend.Commit(ctx, conds, ops)
		return err
	})
	revision, err := r.Backend.Commit(ctx, conds, ops)
	if r.dropsResponses {
		err = store.ErrOutcomeUnknown
	}
	return revision, err
}

// runRecorded runs stolonctl with a recorder.
func (f *fixture) runRecorded(stdin, args string, dropResponses bool) (r result, sent *recorder) {
	var out, stderr bytes.Buffer
	w := f.system(strings.NewReader(stdin), &out, &stderr)
	open := w.OpenStore
	w.OpenStore = func(c *daemon.CommonFlags) (*store.Client, error) {
		st, err := open(c)
		sent = &recorder{Backend: st.Raw().Backend, dropsResponses: dropResponses}
		return st.With(sent), err
	}
	code := Run(strings.Fields(args), w)
	return result{code, out.String(), stderr.String()}, sent
}

// A store member that was frozen may apply a request after the client has retried it with another member
// (protocol.md C7). That must not initialize the new cluster a second time.
func TestDelayedWriteDoesNotReplaceCluster(t *testing.T) {
	good := func() string {
		f := newFixture(t)
		f.load("async")
		return f.mustRun("", "clusterdata", "read")
	}()
	for _, args := range []string{"init --yes --replace", "clusterdata write --yes"} {
		f := newFixture(t)
		f.load("sync")
		r, sent := f.runRecorded(good, args, false)
		if r.code != 0 {
			t.Fatalf("%s: %+v", args, r)
		}
		cd := f.data()
		cd.Cluster.ChangeTime = cd.Cluster.ChangeTime.Add(1)
		f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
		for _, write := range sent.replays {
			if err := write(t.Context()); !errors.Is(err, store.ErrConflict) {
				t.Errorf("%s: replaying the write after a later one: %v, want a conflict", args, err)
			}
		}
	}
}

func TestInitSucceedsIfResponseIsLost(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	if r, sent := f.runRecorded("", "init --yes --replace", true); r.code != 0 || len(sent.replays) != 1 {
		t.Errorf("init whose answer was lost: %+v after %d writes, want success after one", r, len(sent.replays))
	}
}

func TestInitWarnsOfKeepersThatMayKeepGranting(t *testing.T) {
	const warning = "These keepers don't reach the store: k1."
	for name, tt := range map[string]struct {
		edit func(*cluster.ClusterData)
		want bool
	}{
		"unreachable":     {func(*cluster.ClusterData) {}, true},
		"stopped":         {func(cd *cluster.ClusterData) { cd.Keepers["k1"].Status.Ended = cluster.Stopped }, false},
		"no peer port":    {func(cd *cluster.ClusterData) { cd.Keepers["k1"].Status.Peer = cluster.Peer{} }, false},
		"leaseGrants off": {func(cd *cluster.ClusterData) { cd.Cluster.Spec.LeaseGrants = new(false) }, false},
	} {
		cd := cluster.New("old", &cluster.Spec{InitMode: new(cluster.InitNew)}, time.Time{})
		cd.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Normal, Master: "db1"}
		cd.DBs["db1"] = &cluster.DB{UID: "db1", Spec: &cluster.DBSpec{KeeperUID: "k1", Role: cluster.RoleMaster}}
		cd.Keepers["k1"] = &cluster.Keeper{UID: "k1"}
		cd.Keepers["k1"].Status.Peer = cluster.Peer{Address: "host:5490", Fingerprint: "f"}
		tt.edit(clustertest.Complete(cd))

		f := newFixture(t)
		if _, err := f.store.PutClusterData(t.Context(), cd, 0); err != nil {
			t.Fatal(err)
		}
		if out := f.mustRun("", "init", "--yes", "--replace"); strings.Contains(out, warning) != tt.want {
			t.Errorf("%s: init printed %q, want the warning: %t", name, out, tt.want)
		}
	}
}

func TestInitNamesTheSettingsThatItResets(t *testing.T) {
	const old = `{"initMode":"existing","existingConfig":{"keeperUID":"k"},"maxStandbys":3,
		"synchronousReplication":true,"pgHBA":[],"pgParameters":{"archive_command":"secret"}}`
	for flag, want := range map[string]string{
		"--patch=false":   "minSynchronousStandbys 1 -> 0, pgParameters.archive_command, pgHBA",
		"--patch":         "",
		"--if-not-exists": "",
	} {
		f := newFixture(t)
		f.mustRun("", "init", "--yes", old)
		f.columns = 80
		r := f.run("no\n", "init", flag, `{"initMode":"new","maxStandbys":4}`)
		_, rest, _ := strings.Cut(r.stderr, "return to their defaults: ")
		if got, _, _ := strings.Cut(rest, ".\n"); r.code != 0 || got != want {
			t.Errorf("init %s: got %+v, want the settings %q", flag, r, want)
		}
	}
}

func TestRepeatedInitKeepsTheCluster(t *testing.T) {
	const exists = `cluster "bench" (uid 19323276`
	f := newFixture(t)
	f.load("async")
	f.mustFail(exists, "", "init", "--yes")
	f.mustFail(exists, "yes\n", "init")
	f.mustFail(exists, "", "init", "--yes", "--patch", "{}")
	f.mustFail("--replace can't be combined", "", "init", "--yes", "--replace", "--if-not-exists")
	if r := f.run("", "init", "--if-not-exists", `{"initMode":"new","pg_hba":[]}`); r.code != 0 {
		t.Errorf("a near miss in a spec that is not used: %+v", r)
	}
	f.mustRun("", "init", "--yes", `{"initMode":"existing","existingConfig":{"keeperUID":"keeper1"}}`)

	f.columns = 80
	f.mustRun("", "init", "--yes")
	if mode := *f.data().Cluster.Spec.InitMode; mode != cluster.InitNew {
		t.Errorf("after init on a terminal, initMode is %s", mode)
	}
}

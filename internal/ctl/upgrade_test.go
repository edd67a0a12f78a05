package ctl

import (
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/status"
	"stolon/internal/store"
)

func TestUpgradeRequestIsValidated(t *testing.T) {
	spec := &cluster.Spec{InitMode: new(cluster.InitNew), SynchronousReplication: new(true)}
	cd := &cluster.ClusterData{
		Cluster: &cluster.Cluster{Spec: spec, Status: cluster.ClusterStatus{Phase: cluster.Normal, Master: "db"}},
		Keepers: map[string]*cluster.Keeper{"k": {}},
		DBs:     map[string]*cluster.DB{"db": {Spec: &cluster.DBSpec{KeeperUID: "k"}}},
	}
	cd.Keepers["k"].Status.PostgresBinaryVersion.Maj = 15

	for want, o := range map[string]upgradeOptions{
		"--to must be higher than 15": {to: 15, writes: "wait"},
		"--set takes NAME=VALUE":      {to: 17, writes: "wait", set: []string{"archive_command"}},
		"a b":                         {to: 17, writes: "wait", set: []string{"a b=c"}},
	} {
		if _, _, err := o.request(cd); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", o, err, want)
		}
	}
	if err := (&upgradeOptions{}).checkWrites(spec.Settings()); err == nil {
		t.Error("with synchronous replication, --writes is not required")
	}
}

func TestSuggestedRollbackIsAccepted(t *testing.T) {
	for _, spec := range []*cluster.Spec{
		{},
		{SynchronousReplication: new(true)},
		{SynchronousReplication: new(true), MinSynchronousStandbys: new(uint16(0))},
	} {
		command := status.RollbackCommand(&cluster.ClusterData{Cluster: &cluster.Cluster{Spec: spec}})
		_, writes, _ := strings.Cut(command, "--writes ")
		if err := (&upgradeOptions{writes: writes}).checkWrites(spec.Settings()); err != nil {
			t.Errorf("%q is refused: %v", command, err)
		}
	}
}

// loadUpgraded loads a cluster whose upgrade awaits --finish.
func (f *fixture) loadUpgraded(masterHealthy bool) {
	f.t.Helper()
	f.load("async")
	f.upgradeProcesses()
	st, err := f.store.State(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	for uid, info := range st.Proxies {
		info.Protocol = cluster.CurrentProtocol
		f.put(f.store.Raw().ProxyKey(uid), string(store.Encode(info)))
	}

	cd := f.data()
	cd.Cluster.Status.Upgrade = &cluster.Upgrade{ID: "u", Phase: cluster.UpgradeServed, From: 15}
	cd.Master().Status.Healthy = masterHealthy
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
}

func TestUpgradeIsNotFinishedWithoutAMaster(t *testing.T) {
	f := newFixture(t)
	f.loadUpgraded(false)
	if r := f.run("no\n", "upgrade", "--finish"); r.code != 1 || !strings.Contains(r.stderr, "only usable copy") {
		t.Errorf("got %+v, want a refusal", r)
	}
}

func TestUpgradeIsFinishedOnlyByItsResult(t *testing.T) {
	for state, want := range map[cluster.OperationState]int{cluster.OperationSucceeded: 0, cluster.OperationStarted: 1} {
		f := newFixture(t)
		f.loadUpgraded(true)
		f.putResult(cluster.OpUpgrade, cluster.Result{ID: "u", State: state})

		done := make(chan result, 1)
		go func() { done <- f.run("", "upgrade", "--finish", "--yes") }()
		for len(done) == 0 && !f.data().Upgrade().In(cluster.UpgradeFinishing) {
			mono.Sleep(t.Context(), upgradePollInterval/10)
		}
		cd := f.data()
		cd.Cluster.Status.Upgrade = nil
		f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))

		if r := <-done; r.code != want {
			t.Errorf("result %s: got %+v, want exit code %d", state, r, want)
		}
	}
}

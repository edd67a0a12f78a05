//go:build integration

package integration

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/daemon"
	"stolon/internal/event"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

func examine(t *testing.T, b kv.Backend) []store.Member {
	t.Helper()
	members, err := store.NewClient(b, "", "").Members(short(t))
	if err != nil {
		t.Fatal(err)
	}
	return members
}

// The client is configured with only the first of three members, and one member is down.
func TestEtcdReportsMembers(t *testing.T) {
	t.Parallel()
	etcds := servers.StartEtcdCluster(t, 3)
	b := openOwn(t, etcds[0].Endpoint, 5*time.Second)
	for _, m := range examine(t, b) {
		if m.Error != "" || m.Version == "" || m.Size == 0 || m.Learner || len(m.Alarms) > 0 {
			t.Errorf("a healthy member is %+v", m)
		}
	}
	etcds[2].Kill()
	members := examine(t, b)
	silent := slices.DeleteFunc(slices.Clone(members), func(m store.Member) bool { return m.Error == "" })
	if len(members) != 3 || len(silent) != 1 {
		t.Errorf("with one killed the members are %+v", members)
	}
	t.Logf("%+v", members)
}

func TestConsulReportsMembers(t *testing.T) {
	t.Parallel()
	members := examine(t, closing(t, openConsul(t, daemon.StoreConfig{Endpoints: servers.StartConsul(t, nil).Endpoint})))
	if len(members) != 1 || members[0].Error != "" || members[0].Version == "" {
		t.Errorf("members are %+v", members)
	}
}

func TestEtcdMemberThatIsCutOffFromItsPeersCountsAsDown(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, Metrics: true, Members: 3})
	c.Members[2].Partition()

	const want = "1 of 3 members of the store are down or cut off"
	c.AwaitProblem(2*waitTimeout, "status", want)
	c.AwaitProblem(waitTimeout, "doctor", "it has no leader")
	if got := c.Sentinels[0].Metric(`stolon_store_members{state="unreachable"}`); got != 1 {
		t.Errorf("the metric counts %v unreachable members, want 1", got)
	}

	c.Members[2].Rejoin()
	c.AwaitResolved(waitTimeout, "doctor", event.StoreMemberSilent)
}

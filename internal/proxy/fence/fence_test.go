package fence

import (
	"sync/atomic"
	"testing"
	"time"

	"stolon/internal/mono"
)

// hours returns an instant that is so far away that no timer fires during a test.
func hours(n int) mono.Time { return mono.Time(time.Duration(n) * time.Hour) }

// newGate returns a Gate whose clock stands at *now.
func newGate(t *testing.T) (g *Gate, now *mono.Time) {
	now = new(mono.Time)
	g = NewGate(func() mono.Time { return *now }, func() {})
	t.Cleanup(g.Close)
	return g, now
}

func wantVerdict(t *testing.T, when string, r *Route, want Verdict) {
	t.Helper()
	if got := r.Check(r.gate.Read()); got != want {
		t.Errorf("%s the verdict for %s is %d, want %d", when, r.Address, got, want)
	}
}

func TestVerdictFollowsTheDeadlines(t *testing.T) {
	g, now := newGate(t)
	route := g.Renew("m", Deadlines{Lease: hours(1), Disconnect: hours(2)})
	wantVerdict(t, "with a lease", route, Forward)
	*now = hours(1)
	wantVerdict(t, "at its expiry", route, Hold)
	g.Renew("m", Deadlines{Lease: hours(9), Disconnect: hours(4)})
	wantVerdict(t, "after a renewal", route, Forward)
	g.Renew("m", Deadlines{Lease: hours(1), Disconnect: hours(4)})
	wantVerdict(t, "with a shortened lease", route, Hold)
	*now = hours(4)
	wantVerdict(t, "at the deadline", route, Disconnect)
	g.Renew("m", Deadlines{Lease: hours(9), Disconnect: hours(9)})
	wantVerdict(t, "after a late renewal", route, Disconnect)
}

func TestLeaseOfNextMasterDoesNotApplyToPreviousOne(t *testing.T) {
	g, _ := newGate(t)
	d := Deadlines{Lease: hours(1), Disconnect: hours(1)}
	old := g.Renew("old", d)
	wantVerdict(t, "after a change of master", g.Renew("new", d), Forward)
	wantVerdict(t, "after a change of master", old, Disconnect)
}

func TestStandbyCarriesDataOnlyWhileMasterDoes(t *testing.T) {
	g, now := newGate(t)
	d := Deadlines{Lease: hours(1), Disconnect: hours(2)}
	g.Renew("old", d)
	standby := g.OpenStandby("s")
	wantVerdict(t, "with a master", standby, Forward)
	g.FenceMaster()
	wantVerdict(t, "after a fence", standby, Hold)
	g.Renew("", d)
	wantVerdict(t, "after a renewal without a master", standby, Hold)
	g.Renew("new", d)
	wantVerdict(t, "with the next master", standby, Forward)
	*now = hours(2)
	g.Renew("new", Deadlines{Lease: hours(3), Disconnect: hours(3)})
	wantVerdict(t, "after a late renewal", standby, Disconnect)
}

type member struct {
	route  *Route
	resets atomic.Int64
}

func (m *member) Reset() {
	m.resets.Add(1)
	m.route.Leave(m)
}

func TestFenceResetsEveryMemberOfItsRouteOnly(t *testing.T) {
	g, _ := newGate(t)
	master := g.Renew("m", Deadlines{Lease: hours(1), Disconnect: hours(1)})
	routes := []*Route{master, g.OpenStandby("s")}
	members := make([]member, 5*resetBatch)
	for i := range members {
		members[i].route = routes[i%2]
		members[i].route.Join(&members[i])
	}

	g.FenceMaster()
	for i := range members {
		if got, want := members[i].resets.Load(), int64(1-i%2); got != want {
			t.Fatalf("a member of %s was reset %d times, want %d", members[i].route.Address, got, want)
		}
	}
	if master.Join(&member{}) {
		t.Error("a fenced route has accepted a member")
	}
}

package grant

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

func TestServiceEndFollowsTheLeasesOfFormerProxies(t *testing.T) {
	var (
		former FormerProxies
		ledger Ledger
	)
	route := &cluster.Proxy{Generation: 1, Spec: cluster.ProxySpec{MasterDBUID: "db", EnabledProxies: []string{"p", "q"}}}
	at := func(second wal.LSN) mono.Time { return mono.Time(0).Add(time.Duration(second) * time.Second) }
	// The master's position is the number of the second in which it is read.
	check := func(situation string, second, want wal.LSN) {
		t.Helper()
		got := former.Observe(route, &ledger, Reading{DB: "db", Position: second, At: at(second)}, at(second))
		if got.Position != want {
			t.Errorf("%s: position %d, want %d", situation, got.Position, want)
		}
	}

	check("a new route", 1, 0)
	check("the first reading after it", 2, 2)
	ledger.Record(cluster.GrantRequest{Proxy: "q", Master: "db"}, at(3))
	former.RecordGrant(route, "q", at(3))
	check("an enabled proxy has a grant", 4, 2)

	route.Generation++
	route.Spec.EnabledProxies = []string{"p"}
	check("that proxy is removed", 5, 0)
	check("its lease lasts", 6, 0)
	check("its lease has ended", 7, 7)
	former.RecordGrant(route, "q", at(8))
	check("it has another grant", 11, 0)
	check("that has ended", 12, 12)

	route.Generation++
	route.Spec.MasterDBUID = ""
	check("a fence", 13, 12)
	route.Generation += 2
	check("a fence after a route that the keeper has missed", 14, 0)
}

package routing

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/cluster/clustertest"
	"stolon/internal/mono"
)

const noKeyExpiry = mono.Time(time.Hour)

func at(seconds float64) mono.Time { return mono.Time(seconds * float64(time.Second)) }

type edit func(*cluster.ClusterData)

// terms returns those of a cluster that is routed to db1, with two keepers that have peer ports.
func terms(edits ...edit) Terms {
	cd := cluster.New("cluster1", &cluster.Spec{}, time.Time{})
	for _, uid := range []string{"db1", "db2"} {
		cd.DBs[uid] = &cluster.DB{UID: uid, Status: cluster.DBStatus{ListenAddress: uid, Port: "5432"}}
	}
	cd.Proxy.Spec = cluster.ProxySpec{MasterDBUID: "db1", EnabledProxies: []string{"p"}}
	for uid, k := range clustertest.Complete(cd).Keepers {
		k.Status.Peer = cluster.Peer{Address: uid + ":5490", Fingerprint: uid}
	}
	for _, e := range edits {
		e(cd)
	}
	return TermsOf(cd, nil, "p")
}

func timeout(d time.Duration) edit {
	return func(cd *cluster.ClusterData) { cd.Cluster.Spec.ProxyTimeout = &cluster.Duration{Duration: d} }
}

func check(l *Lease, sent mono.Time) Check {
	c := l.PlanCheck(sent)
	l.BeginCheck(c, sent)
	l.CompleteCheck(c, sent, noKeyExpiry)
	return c
}

func request(t *testing.T, l *Lease, sent mono.Time) Request {
	t.Helper()
	r, ok := l.BeginRequest(sent)
	if !ok {
		t.Fatalf("no request at %s", sent)
	}
	return r
}

// granted returns a lease that all keepers have granted at 1s, and that a check has renewed at 2s.
func granted(t *testing.T, edits ...edit) (*Lease, Check) {
	t.Helper()
	l := NewLease("p")
	l.Apply(terms(edits...))
	check(l, at(1))
	if r, ok := l.BeginRequest(at(1)); ok {
		l.CompleteRequest(r, nil)
	}
	return l, check(l, at(2))
}

func wantPermission(t *testing.T, l *Lease, now mono.Time, want Permission) {
	t.Helper()
	if got := l.Permission(now); got != want {
		t.Errorf("Permission(%s) = %+v, want %+v", now, got, want)
	}
}

func TestModeAndLengthOfAGrantedLease(t *testing.T) {
	tests := map[string]struct {
		edit     edit
		mode     cluster.LeaseMode
		length   time.Duration
		withheld []string
	}{
		"defaults":       {func(*cluster.ClusterData) {}, cluster.LeaseShort, 3 * time.Second, nil},
		"timeout of 3s":  {timeout(3 * time.Second), cluster.LeaseShort, 3 * time.Second, nil},
		"timeout of 2s":  {timeout(2 * time.Second), cluster.LeaseConfigured, 2 * time.Second, nil},
		"timeout of 16s": {timeout(16 * time.Second), cluster.LeaseConfigured, 16 * time.Second, nil},
		"no fastFailover": {
			func(cd *cluster.ClusterData) { cd.Cluster.Spec.FastFailover = new(false) },
			cluster.LeaseConfigured, 15 * time.Second, nil,
		},
		"no leaseGrants": {
			func(cd *cluster.ClusterData) { cd.Cluster.Spec.LeaseGrants = new(false) },
			cluster.LeaseGrantsOff, 15 * time.Second, nil,
		},
		"a keeper of 0.17": {
			func(cd *cluster.ClusterData) { cd.Keepers["keeper_of_db2"].Status.Peer = cluster.Peer{} },
			cluster.LeaseNoPeerPort, 15 * time.Second, []string{"keeper_of_db2"},
		},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			l, c := granted(t, tt.edit)
			if c.Mode != tt.mode || c.Length != tt.length || !slices.Equal(c.Withheld, tt.withheld) {
				t.Errorf("check %+v, want %s of %s, withheld by %v", c, tt.mode, tt.length, tt.withheld)
			}
			wantPermission(t, l, at(2), Permission{true, at(2).Add(tt.length), at(2).Add(c.Timeout)})

			_, requests := l.BeginRequest(at(3))
			if want := tt.mode == cluster.LeaseShort || tt.mode == cluster.LeaseConfigured; requests != want {
				t.Errorf("requests grants: %t, want %t", requests, want)
			}
		})
	}
}

func TestShortCheckShortensTheLeaseBeforeItIsSent(t *testing.T) {
	l := NewLease("p")
	l.Apply(terms())
	check(l, at(1))
	l.CompleteRequest(request(t, l, at(1)), nil)
	wantPermission(t, l, at(1), Permission{true, at(16), at(16)})

	l.BeginCheck(l.PlanCheck(at(2)), at(2))
	wantPermission(t, l, at(2), Permission{true, at(5), at(16)})
}

func TestGrantsCountFromTheRequestInAnyOrder(t *testing.T) {
	l, _ := granted(t)
	first, second, third := request(t, l, at(3)), request(t, l, at(4)), request(t, l, at(5))
	l.CompleteRequest(third, []string{"keeper_of_db2"})
	wantPermission(t, l, at(5), Permission{true, at(5), at(17)})

	l.CompleteRequest(second, nil)
	l.CompleteRequest(first, nil)
	wantPermission(t, l, at(5), Permission{true, at(7), at(19)})
	if got := l.PlanCheck(at(5)).Withheld; len(got) != 1 {
		t.Errorf("withheld by %v, want the outcome of the last request", got)
	}
}

func TestChangedTermsVoidWhatIsInProgress(t *testing.T) {
	closed := Permission{false, at(17), at(17)}
	tests := map[string]struct {
		edit     edit
		want     Permission
		newEpoch bool
	}{
		"generation": {func(cd *cluster.ClusterData) { cd.Proxy.Generation++ }, Permission{true, 0, at(17)}, true},
		"fence":      {func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "" }, closed, true},
		"address":    {func(cd *cluster.ClusterData) { cd.DBs["db1"].Status.Port = "1" }, closed, true},
		"cluster":    {func(cd *cluster.ClusterData) { cd.Cluster.UID = "other" }, closed, true},
		"DBs":        {func(cd *cluster.ClusterData) { delete(cd.DBs, "db2") }, Permission{true, at(5), at(17)}, false},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			l, c := granted(t)
			r := request(t, l, at(4))
			l.Apply(terms(tt.edit))
			l.CompleteRequest(r, nil)
			l.CompleteCheck(c, at(2), noKeyExpiry)

			wantPermission(t, l, at(4), tt.want)
			if got := l.Epoch() > c.Epoch; got != tt.newEpoch {
				t.Errorf("new epoch: %t, want %t", got, tt.newEpoch)
			}
		})
	}
}

func TestNextCheck(t *testing.T) {
	l, _ := granted(t)
	want := func(last, now, next float64) {
		t.Helper()
		if got := l.NextCheck(at(last), at(now)); got != at(next) {
			t.Errorf("NextCheck(%v, %v) = %s, want %vs", last, now, got, next)
		}
	}
	want(2, 2, 3) // 2s are left then
	l.CompleteRequest(request(t, l, at(4)), nil)
	want(2, 4, 5)
	want(5, 5, 6) // a failed check is not repeated at once
	l.CompleteRequest(request(t, l, at(6.5)), nil)
	want(2, 6.5, 7) // proxyCheckInterval

	if c := check(l, at(66)); c.Mode != cluster.LeaseShort {
		t.Errorf("mode %s within a minute of the last grants", c.Mode)
	}
	if c := check(l, at(66.5)); c.Mode != cluster.LeaseNotGranted || c.IsShort() {
		t.Errorf("check %+v a minute after the last grants, want proxyTimeout", c)
	}
	want(66.5, 67, 71.5)
	l.CompleteRequest(request(t, l, at(67)), nil)
	want(66.5, 67, 67.5) // to publish the short lease
}

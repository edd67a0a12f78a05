package grant

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

func TestKeeperGrantsOnlyWhatAgreesWithItsClusterData(t *testing.T) {
	type edit func(*Keeper, *cluster.GrantRequest)
	for name, tt := range map[string]struct {
		edit edit
		want WhyWithheld
	}{
		"standby":         {func(*Keeper, *cluster.GrantRequest) {}, ""},
		"master":          {func(k *Keeper, _ *cluster.GrantRequest) { k.UID, k.Primary = "km", true }, ""},
		"a DB too many":   {func(_ *Keeper, r *cluster.GrantRequest) { r.DBs = append(r.DBs, "removed") }, ""},
		"no cluster data": {func(k *Keeper, _ *cluster.GrantRequest) { k.Data = nil }, NotRegistered},
		"restarted":       {func(k *Keeper, _ *cluster.GrantRequest) { k.BootUUID = "later" }, NotRegistered},
		"removed":         {func(k *Keeper, _ *cluster.GrantRequest) { k.UID = "other" }, NotRegistered},
		"empty request":   {func(_ *Keeper, r *cluster.GrantRequest) { *r = cluster.GrantRequest{} }, WrongToken},
		"stranger":        {func(_ *Keeper, r *cluster.GrantRequest) { r.Token = "guess" }, WrongToken},
		"another cluster": {func(_ *Keeper, r *cluster.GrantRequest) { r.ClusterUID = "other" }, OtherCluster},
		"turned off": {func(k *Keeper, _ *cluster.GrantRequest) {
			k.Data.Cluster.Spec.LeaseGrants = new(false)
		}, Disabled},
		"another master": {func(_ *Keeper, r *cluster.GrantRequest) { r.Master = "s" }, OtherRoute},
		"elected":        {func(k *Keeper, _ *cluster.GrantRequest) { k.Data.Cluster.Status.Master = "s" }, OtherRoute},
		"omitted DB":     {func(_ *Keeper, r *cluster.GrantRequest) { r.DBs = []string{"m"} }, OmitsDB},
		"former master":  {func(k *Keeper, _ *cluster.GrantRequest) { k.Primary = true }, IsPrimary},
		"starting master": {func(k *Keeper, _ *cluster.GrantRequest) {
			k.UID, k.Primary, k.UsersLockedOut = "km", true, true
		}, UsersLockedOut},
		"fenced": {func(k *Keeper, r *cluster.GrantRequest) {
			k.Data.Proxy.Spec.MasterDBUID, r.Master = "", ""
		}, OtherRoute},
	} {
		cd := cluster.New("c", &cluster.Spec{}, time.Time{})
		cd.Cluster.Status.Master, cd.Proxy.Spec.MasterDBUID = "m", "m"
		for _, uid := range []string{"m", "s"} {
			cd.DBs[uid] = &cluster.DB{UID: uid, Spec: &cluster.DBSpec{KeeperUID: "k" + uid}}
			cd.Keepers["k"+uid] = &cluster.Keeper{Status: cluster.KeeperStatus{BootUUID: "boot", Peer: cluster.Peer{Token: "t"}}}
		}
		k := Keeper{UID: "ks", BootUUID: "boot", Data: cd}
		request := cluster.GrantRequest{
			Token: "t", ClusterUID: "c", Proxy: "p", Epoch: 1, Master: "m", DBs: []string{"m", "s"},
		}

		tt.edit(&k, &request)
		if got := k.Check(request); got != tt.want {
			t.Errorf("%s: refusal = %q, want %q", name, got, tt.want)
		}
	}
}

const start = mono.Time(time.Hour)

func published(proxy string, epoch uint64) cluster.View {
	return cluster.View{Proxies: map[string]cluster.ProxyInfo{proxy: {Epoch: epoch}}}
}

func TestGrantIsReleasedOnlyByALaterEpochOrAWithdrawal(t *testing.T) {
	for name, tt := range map[string]struct {
		view     cluster.View
		released bool
	}{
		"later epoch":   {published("p", 6), true},
		"withdrawn":     {cluster.View{Withdrawn: []string{"p"}}, true},
		"same epoch":    {published("p", 5), false},
		"another proxy": {published("q", 6), false},
		"no info":       {cluster.View{}, false},
	} {
		var l Ledger
		l.Record(cluster.GrantRequest{Proxy: "p", Epoch: 5}, start)
		l.Record(cluster.GrantRequest{Proxy: "p", Epoch: 4}, start) // it was delayed
		l.Release(tt.view)
		if got := l.Until() <= start; got != tt.released {
			t.Errorf("%s: released = %t, want %t", name, got, tt.released)
		}
	}
}

func TestForgedEpochHasNoEffectAfterItsGrantHasExpired(t *testing.T) {
	var l Ledger
	l.Record(cluster.GrantRequest{Proxy: "p", Epoch: 1 << 60}, start)
	later := start.Add(cluster.GrantWait)
	l.Record(cluster.GrantRequest{Proxy: "p", Epoch: 1}, later)

	l.Release(published("p", 2))
	if until := l.Until(); until > later {
		t.Errorf("Until() = %s, want at most %s", until, later)
	}
}

func TestOnlyGrantsForTheExemptMasterAreIgnored(t *testing.T) {
	for name, recordEarlier := range map[string]func(*Ledger){
		"another master": func(l *Ledger) { l.Record(cluster.GrantRequest{Proxy: "p", Master: "old"}, start) },
		"anonymous":      func(l *Ledger) { l.RecordAnonymous(start) },
		"anonymous after a grant for the same master": func(l *Ledger) {
			l.Record(cluster.GrantRequest{Proxy: "p", Master: "new"}, start)
			l.RecordAnonymous(start)
		},
	} {
		var l Ledger
		recordEarlier(&l)
		later := start.Add(time.Second)
		for i := range 2 * maxEntries { // not even a flood extends the wait
			l.Record(cluster.GrantRequest{Proxy: strconv.Itoa(i), Master: "new"}, later)
		}

		for exempt, last := range map[string]mono.Time{"new": start, "old": later, "": later} {
			if got, want := l.UntilExcept(exempt), last.Add(cluster.GrantWait); got != want {
				t.Errorf("%s: UntilExcept(%q) = %s, want %s", name, exempt, got, want)
			}
		}
	}
}

func TestReleaseEndsTheWaitDespiteAnExemptMaster(t *testing.T) {
	var l Ledger
	l.Record(cluster.GrantRequest{Proxy: "p", Epoch: 1, Master: "old"}, start)
	l.Record(cluster.GrantRequest{Proxy: "p", Epoch: 2, Master: "new"}, start)

	l.Release(published("p", 3))
	if until := l.UntilExcept("new"); until > start {
		t.Errorf("UntilExcept() = %s, want at most %s", until, start)
	}
}

func TestHoldersBeyondTheLimitShareADeadline(t *testing.T) {
	var l Ledger
	var all cluster.View
	for i := range 2 * maxEntries {
		l.Record(cluster.GrantRequest{Proxy: strconv.Itoa(i)}, start)
		all.Withdrawn = append(all.Withdrawn, strconv.Itoa(i))
	}
	if len(l.entries) != maxEntries {
		t.Errorf("%d entries, want %d", len(l.entries), maxEntries)
	}

	l.Release(all)
	if got, want := l.Until(), start.Add(cluster.GrantWait); got != want {
		t.Errorf("Until() = %s, want %s", got, want)
	}
}

func TestOnlyServingProxiesWithAGrantAreReported(t *testing.T) {
	var l Ledger
	l.Record(cluster.GrantRequest{Proxy: "expired", Serving: true}, start)
	later := start.Add(time.Second)
	l.Record(cluster.GrantRequest{Proxy: "serving", Serving: true}, later)
	l.Record(cluster.GrantRequest{Proxy: "no longer", Serving: true}, later)
	l.Record(cluster.GrantRequest{Proxy: "no longer"}, later)

	if got := l.ServingProxies(start.Add(cluster.GrantWait)); !slices.Equal(got, []string{"serving"}) {
		t.Errorf("ServingProxies = %q, want only \"serving\"", got)
	}
}

package keeper

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/grant"
	"stolon/internal/store"
)

// requestGrant asks for a grant for db2, as proxy p1 in epoch 1.
func (h *harness) requestGrant() cluster.GrantResponse {
	return h.keeper.grantor.answer(cluster.GrantRequest{
		ClusterUID: "cluster1", Proxy: "p1", Epoch: 1, Master: "db2", DBs: []string{"db1", "db2", "db3"},
	})
}

// grantingStandby starts a standby that has just given a grant, and has then seen the proxies fenced.
func grantingStandby(t *testing.T) *harness {
	h := runningStandby(t, false)
	h.edit(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "db2" })
	synctest.Sleep(time.Second)
	if got, want := h.requestGrant(), (cluster.GrantResponse{Granted: true}); got != want {
		t.Fatalf("response = %+v, want %+v", got, want)
	}
	h.edit(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "" })
	synctest.Sleep(0)
	return h
}

// A DB's UID is part of its application_name, so a stranger must not learn it.
func TestPeerPortConfirmsButDoesNotRevealTheDB(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		for _, db := range []string{"", "db1", "db2"} {
			response := h.keeper.grantor.answer(cluster.GrantRequest{Master: db})
			if response.RunsMaster != (db == "db1") || strings.Contains(string(store.Encode(response)), "db1") {
				t.Errorf("response for %q = %+v, want no UID, and a confirmation only for db1", db, response)
			}
		}
	})
}

// wantPromotionAfter checks that the instance is promoted after d, but not earlier.
func (h *harness) wantPromotionAfter(d time.Duration) {
	h.t.Helper()
	const tolerance = 50 * time.Millisecond
	if d > 0 {
		synctest.Sleep(d - tolerance)
		if calls := h.pg.takeCalls(); slices.Contains(calls, "promote") {
			h.t.Errorf("promoted within %s: %q", d, calls)
		}
	}
	synctest.Sleep(2 * tolerance)
	if calls := h.pg.takeCalls(); !slices.Contains(calls, "promote") {
		h.t.Errorf("not promoted after %s: %q", d, calls)
	}
}

func TestPromotionWaitsUntilAGrantHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := grantingStandby(t)
		defer h.stop()
		h.elect()
		h.wantPromotionAfter(cluster.GrantWait)
	})
}

// A sentinel of 0.17 may route the proxies to the elected DB before its promotion.
func TestGrantsForTheElectedDBDoNotExtendTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := grantingStandby(t)
		defer h.stop()
		h.elect()
		synctest.Sleep(0)
		h.edit(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "db1" })
		synctest.Sleep(time.Second)

		got := h.keeper.grantor.answer(cluster.GrantRequest{
			ClusterUID: "cluster1", Proxy: "p1", Epoch: 2, Master: "db1", DBs: []string{"db1", "db2", "db3"},
		})
		if !got.Granted {
			t.Fatalf("response = %+v, want a grant", got)
		}
		h.wantPromotionAfter(cluster.GrantWait - time.Second)
	})
}

func TestEarlyRouteDoesNotEndTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := grantingStandby(t)
		defer h.stop()
		h.edit(func(cd *cluster.ClusterData) {
			electDB1(cd)
			cd.Proxy.Spec.MasterDBUID = "db1"
		})
		h.wantPromotionAfter(cluster.GrantWait)
	})
}

func TestLaterEpochEndsTheWaitForAGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := grantingStandby(t)
		defer h.stop()
		h.elect()
		synctest.Sleep(time.Second)
		h.wantCalls("while the proxy has its lease")

		h.put(h.client.Raw().ProxyKey("p1"), `{"UID":"p1","epoch":2}`)
		h.wantPromotionAfter(0)
	})
}

func TestPromotionInASwitchoverIgnoresGrants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := grantingStandby(t)
		defer h.stop()
		h.put(h.client.Raw().ExtKey(store.ExtSwitchover), string(store.Encode(cluster.Switchover{
			ID: "s", ClusterUID: "cluster1", Master: "db2", Target: "db1", Phase: cluster.Electing,
		})))
		h.elect()
		h.wantPromotionAfter(0)
	})
}

func TestPromotionWaitsAfterARestartOfTheKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := grantingStandby(t)
		h.crash()
		h.start()
		defer h.stop()
		if got := h.requestGrant().WhyWithheld; got != string(grant.NotRegistered) {
			t.Errorf("refusal = %q, want %q", got, grant.NotRegistered)
		}

		h.edit(func(cd *cluster.ClusterData) { cd.Keepers["keeper1"].Status.BootUUID = "boot2" })
		h.elect()
		h.wantPromotionAfter(cluster.GrantWait)
	})
}

func TestPromotionWaitsAfterTheDBHasJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := joiningStandby(t, false)
		defer h.stop()
		for !slices.Contains(h.pg.takeCalls(), "start") {
			synctest.Sleep(time.Millisecond)
		}
		h.edit(func(cd *cluster.ClusterData) { cd.Proxy.Spec.MasterDBUID = "" })
		h.elect()
		h.wantPromotionAfter(cluster.GrantWait)
	})
}

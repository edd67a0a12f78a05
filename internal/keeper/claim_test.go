package keeper

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// publishAs publishes the info of another keeper with the same UID.
func (h *harness) publishAs(info cluster.KeeperInfo) {
	h.t.Helper()
	info.UID = "keeper1"
	if _, err := h.client.Raw().Commit(context.Background(), nil,
		[]kv.Op{{Key: h.client.Raw().KeeperKey("keeper1"), Value: store.Encode(info)}}); err != nil {
		h.t.Fatal(err)
	}
}

type claimCase struct {
	name      string
	host      string // of the other keeper; this one is at host1
	directory string // published by the other keeper
	own       string // state of this keeper's data directory
	lives     bool
	refused   bool
	after     time.Duration // when the keeper starts its loops
}

func TestKeeperDoesNotClaimUIDOfRunningKeeper(t *testing.T) {
	for _, tt := range []claimCase{
		{"new directory, other keeper alive", "host9", "there", "", true, true, 0},
		{"new directory, other keeper of 0.17 alive", "host9", "", "", true, true, 0},
		{"used directory, other keeper alive", "host9", "there", `{"dataDirID":"here"}`, true, true, 0},
		{"copied directory, other keeper alive", "host9", "here", `{"dataDirID":"here"}`, true, true, 0},
		{"copied directory, other keeper of 0.17 alive", "host9", "", `{"dataDirID":"here"}`, true, true, 0},
		{"new directory, other keeper dead", "host9", "there", "", false, false, 10 * time.Second},
		{"new directory at the same address", "host1", "there", "", false, false, 10 * time.Second},
		{"moved after a crash", "host9", "here", `{"dataDirID":"here"}`, false, false, 10 * time.Second},
		{"next process of the same keeper", "host1", "here", `{"dataDirID":"here"}`, false, false, 0},
		{"next process of the same keeper after an upgrade", "host1", "", `{"dataDirID":"here"}`, false, false, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { checkClaim(t, tt) })
		})
	}
}

func checkClaim(t *testing.T, tt claimCase) {
	h := newHarness(t)
	h.create(nil, func(*cluster.ClusterData) {})
	if tt.own != "" {
		h.files.m[state.FileName], h.files.m["keeperstate"] = []byte(tt.own),
			[]byte(`{"UID":"keeper1","ClusterUID":"cluster1"}`)
	}
	other := cluster.KeeperInfo{
		InfoUID:       "0",
		DataDirectory: tt.directory,
		BootUUID:      "other",
		PostgresState: &cluster.PostgresState{ListenAddress: tt.host, Port: "5432"},
	}
	h.publishAs(other)
	began := time.Now()
	h.start()
	for n := range 20 {
		synctest.Sleep(time.Second)
		if tt.lives && n%5 == 4 {
			other.InfoUID = fmt.Sprint(n)
			h.publishAs(other)
		}
		if !tt.refused && h.info().BootUUID == "boot1" {
			break
		}
	}
	if !tt.refused {
		if took := time.Since(began); took < tt.after || took > tt.after+2*time.Second {
			t.Errorf("started after %s, want %s", took, tt.after)
		}
		h.stop()
		return
	}
	h.wantUIDTaken()
	if tt.own == "" && h.files.m["keeperstate"] != nil {
		t.Error("the UID was saved in the data directory")
	}
}

// The keeper was refused a moment ago, and the other one has since announced a shutdown from which it doesn't return.
func TestRefusedKeeperWaitsUntilItsRefusalHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.create(nil, func(*cluster.ClusterData) {})
		h.publishAs(cluster.KeeperInfo{
			InfoUID: "0", BootUUID: "other", Stopping: true,
			PostgresState: &cluster.PostgresState{ListenAddress: "host9", Port: "5432"},
		})
		refusal := cluster.DuplicateKeeper{Running: "host9:5432", Refused: "host1:5432"}
		if err := h.client.ReportDuplicateKeeper(t.Context(), "keeper1", refusal); err != nil {
			t.Fatal(err)
		}

		h.start()
		defer h.stop()
		for _, want := range []string{"other", "boot1"} {
			synctest.Sleep(4 * time.Minute)
			if got := h.info().BootUUID; got != want {
				t.Errorf("process %s has the uid, want %s", got, want)
			}
		}
	})
}

// wantUIDTaken requires that the keeper has exited, and has left the other keeper's info alone.
func (h *harness) wantUIDTaken() {
	h.t.Helper()
	select {
	case err := <-h.done:
		if !errors.Is(err, errUIDTaken) || !strings.Contains(err.Error(), "host9:5432, and this one at host1:5432") {
			h.t.Errorf("Run() = %v, want %v with both addresses", err, errUIDTaken)
		}
	default:
		h.stop()
		h.t.Fatal("the keeper is running")
	}
	if h.info().BootUUID != "other" {
		h.t.Error("the keeper has published its info")
	}
}

// Another keeper has taken the UID while this one could not reach the store: since its start, or later.
func TestReplacedKeeperExits(t *testing.T) {
	for _, connectedAtStart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			h.create(nil, func(*cluster.ClusterData) {})
			h.files.m[state.FileName] = []byte(`{"dataDirID":"here"}`)
			h.files.m["keeperstate"] = []byte(`{"UID":"keeper1","ClusterUID":"cluster1"}`)
			unreachable := func(context.Context, memory.Request) error { return errors.New("unreachable") }
			if !connectedAtStart {
				h.setHook(unreachable)
			}
			h.start()
			synctest.Sleep(10 * time.Second)
			h.setHook(unreachable)

			other := cluster.KeeperInfo{
				DataDirectory: "here",
				BootUUID:      "other",
				PostgresState: &cluster.PostgresState{ListenAddress: "host9", Port: "5432"},
			}
			for n := range 6 {
				other.InfoUID = fmt.Sprint(n)
				h.publishAs(other)
				h.setHook(nil)
				synctest.Sleep(5 * time.Second)
			}
			h.wantUIDTaken()
		})
	}
}

func TestMembersThatReachTheHolder(t *testing.T) {
	cd := cluster.New("c", &cluster.Spec{}, time.Time{})
	cd.Cluster.Status.Master = "m"
	cd.Proxy.Spec.MasterDBUID = "m"
	for _, uid := range []string{"m", "s"} {
		cd.DBs[uid] = &cluster.DB{UID: uid, Spec: &cluster.DBSpec{KeeperUID: "k" + uid}}
	}
	keeper := func(report cluster.PostgresState) cluster.View {
		report.Healthy = true
		return cluster.View{Data: cd, Keepers: map[string]cluster.KeeperInfo{"k": {InfoUID: "1", PostgresState: &report}}}
	}
	proxy := func(info cluster.ProxyInfo) cluster.View {
		info.InfoUID, info.Generation = "1", cd.Proxy.Generation
		return cluster.View{Data: cd, Proxies: map[string]cluster.ProxyInfo{"p": info}}
	}

	for _, test := range []struct {
		name, holder string
		view         cluster.View
		want         bool
	}{
		{"a standby streams from it", "km", keeper(cluster.PostgresState{ReceiverUp: true}), true},
		{"a standby streams from another", "ks", keeper(cluster.PostgresState{ReceiverUp: true}), false},
		{"a standby has lost it", "km", keeper(cluster.PostgresState{}), false},
		{"the master sends it WAL", "ks", keeper(cluster.PostgresState{ReplayPositions: map[string]wal.LSN{"s": 1}}), true},
		{"it grants", "ks", proxy(cluster.ProxyInfo{LeaseMode: cluster.LeaseShort}), true},
		{"it doesn't grant", "ks", proxy(cluster.ProxyInfo{LeaseMode: cluster.LeaseShort, Withheld: []string{"ks"}}), false},
		{"it serves clients", "km", proxy(cluster.ProxyInfo{MasterSeen: time.Second}), true},
		{"it served clients long ago", "km", proxy(cluster.ProxyInfo{MasterSeen: time.Minute}), false},
	} {
		if got := reachedByMembers(test.holder, cluster.View{}, test.view); got != test.want {
			t.Errorf("%s: reachedByMembers() = %t, want %t", test.name, got, test.want)
		}
		if reachedByMembers(test.holder, test.view, test.view) {
			t.Errorf("%s: an old report counts", test.name)
		}
	}
}

func TestNewRejectsAnotherUID(t *testing.T) {
	files := newFiles()
	o := Options{Store: store.NewClient(memory.New().Client("k", nil), "p", "c"),
		Postmaster: fakePostmaster{newFake()}, Client: fakeClient{newFake()}, DataDirectory: fakeDataDir{newFake()},
		DataReader: fakeDataDir{newFake()},
		Files:      files, Clock: func() mono.Time { return 0 },
		NewUID: func() string { return "0a0b0c0d" }, BootUUID: "b", Log: zap.NewNop(), StoreTimeout: time.Second}
	if _, err := New(o); err != nil {
		t.Fatal(err)
	}
	if h, _ := files.Load("keeperstate"); string(h) != `{"UID":"0a0b0c0d","ClusterUID":""}` {
		t.Errorf("keeperstate is %s", h)
	}
	for uid, want := range map[string]string{
		"":         "",
		"0a0b0c0d": "",
		"other":    `saved uid "0a0b0c0d" differs from configuration uid: "other"`,
		"No":       `keeper uid "No" not valid`,
	} {
		o.UID = uid
		_, err := New(o)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("New with uid %q: %v, want %q", uid, err, want)
		}
	}
	if err := files.Save("dbstate", []byte("{")); err != nil {
		t.Fatal(err)
	}
	o.UID = ""
	if _, err := New(o); err == nil || !strings.Contains(err.Error(), "dbstate") {
		t.Errorf("New with a corrupt dbstate: %v", err)
	}
}

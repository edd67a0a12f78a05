package keeper

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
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
	directory string // published by the other keeper
	own       string // state of this keeper's data directory
	lives     bool
	refused   bool
	after     time.Duration // when the keeper starts its loops
}

func TestKeeperDoesNotClaimUIDOfRunningKeeper(t *testing.T) {
	for _, tt := range []claimCase{
		{"new directory, other keeper alive", "there", "", true, true, 0},
		{"new directory, other keeper of 0.17 alive", "", "", true, true, 0},
		{"used directory, other keeper alive", "there", `{"id":"here"}`, true, true, 0},
		{"new directory, other keeper dead", "there", "", false, false, 10 * time.Second},
		{"next process of the same keeper", "here", `{"id":"here"}`, false, false, 0},
		{"next process of the same keeper after an upgrade", "", `{"id":"here"}`, false, false, 0},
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
		h.files.m["identitystate"], h.files.m["keeperstate"] = []byte(tt.own),
			[]byte(`{"UID":"keeper1","ClusterUID":"cluster1"}`)
	}
	other := cluster.KeeperInfo{
		InfoUID:       "0",
		DataDirectory: tt.directory,
		BootUUID:      "other",
		PostgresState: &cluster.PostgresState{ListenAddress: "host9", Port: "5432"},
	}
	h.publishAs(other)
	began := time.Now()
	h.start()
	for n := range 20 {
		settle(time.Second)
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
	select {
	case err := <-h.done:
		if err == nil || !strings.Contains(err.Error(),
			`uid "keeper1" belongs to a keeper that runs with another data directory `+
				`(its PostgreSQL is at host9 port 5432)`) {
			t.Errorf("Run = %v", err)
		}
	default:
		t.Fatal("the keeper is running")
	}
	if h.info().BootUUID != "other" {
		t.Error("the keeper has published its info")
	}
	if tt.own == "" && h.files.m["keeperstate"] != nil {
		t.Error("the UID was saved in the data directory")
	}
}

func TestNewRejectsAnotherUID(t *testing.T) {
	files := newFiles()
	o := Options{Store: store.NewClient(memory.New().Client("k", nil), "p", "c"),
		Postmaster: fakePostmaster{newFake()}, Client: fakeClient{newFake()}, DataDirectory: fakeDataDir{newFake()},
		Files: files, Clock: func() mono.Time { return 0 },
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

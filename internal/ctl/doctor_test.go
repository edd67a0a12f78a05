package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// publishing has the keepers publish until the returned function is called. The clock of
// keeper0 is ahead of stolonctl's, the others aren't.
func (b *bench) publishing(keepers ...string) (stop func()) {
	ended, ctx := make(chan struct{}), b.t.Context()
	ctx, cancel := context.WithCancel(ctx)
	written := make(chan struct{}, 1) // each at least once, or the doctor takes them for keepers of 0.17
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			for _, uid := range keepers {
				info := cluster.KeeperInfo{UID: uid, Published: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}
				if uid == "keeper0" {
					info.Published = info.Published.Add(3 * time.Second)
				}
				_, _ = b.store.Commit(ctx, nil, []store.Op{{Key: b.store.KeeperKey(uid), Value: store.Encode(info)}})
			}
			select {
			case written <- struct{}{}:
			default:
			}
			select {
			case <-ctx.Done():
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	<-written
	return func() { cancel(); <-ended }
}

func TestDoctor(t *testing.T) {
	b := newBench(t)
	if r := b.run("", "doctor"); r.code != 2 || r.out != "" || !strings.HasPrefix(r.errout, "nil cluster data: <nil>; ") {
		t.Errorf("doctor without a cluster: %+v", r)
	}
	b.load("sync")
	stop := b.publishing("keeper0", "keeper1", "keeper2")
	before := b.data()
	r := b.run("", "doctor", "--format", "json")
	var out struct {
		Cluster  string
		Findings []struct {
			Severity, Code, Text string
			Next                 []struct{ Do, Command string }
		}
	}
	if err := json.Unmarshal([]byte(r.out), &out); err != nil || r.code == 0 || r.errout != "" || out.Cluster != "bench" {
		t.Fatalf("doctor --format json: %+v, %v", r, err)
	}
	skewed := ""
	for _, f := range out.Findings {
		if f.Code == "clocks-differ" {
			skewed = f.Text
		}
	}
	if !strings.Contains(skewed, "keeper keeper0 is 3s ahead") {
		t.Errorf("a clock that is ahead isn't found in %s", r.out)
	}
	if string(store.Encode(before)) != string(store.Encode(b.data())) {
		t.Error("doctor changed the cluster data")
	}
	if r := b.run("", "doctor"); !strings.HasPrefix(r.out, "Cluster bench: ") || r.errout != "" {
		t.Errorf("doctor: %+v", r)
	}
	stop()
	if r := b.run("", "doctor", "-f", "xml"); r.code != 2 || !strings.HasPrefix(r.errout, `unknown format "xml"`) {
		t.Errorf("doctor -f xml: %+v", r)
	}
	b.hook = func(context.Context, memory.Request) error { return errors.New("the store is away") }
	if r := b.run("", "doctor"); r.code != 2 || !strings.Contains(r.errout, "the store is away") {
		t.Errorf("doctor without a store: %+v", r)
	}
}

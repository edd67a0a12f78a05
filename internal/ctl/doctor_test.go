package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

func TestDoctor(t *testing.T) {
	f := newFixture(t)
	r := f.run("", "doctor")
	if r.code != 2 || r.stdout != "" || !strings.HasPrefix(r.stderr, "nil cluster data: <nil>; ") {
		t.Errorf("doctor without a cluster: %+v", r)
	}
	f.load("sync")
	before := f.data()
	r = f.run("", "doctor", "--format", "json")
	var out struct {
		Cluster  string
		Findings []struct {
			Severity, Code, Text string
			Remedy               []struct{ Description, Command string }
		}
	}
	if err := json.Unmarshal([]byte(r.stdout), &out); err != nil {
		t.Fatalf("doctor --format json: %+v, %v", r, err)
	}
	if r.code == 0 || r.stderr != "" || out.Cluster != "bench" || len(out.Findings) == 0 {
		t.Fatalf("doctor --format json: %+v", r)
	}
	if string(store.Encode(before)) != string(store.Encode(f.data())) {
		t.Error("doctor changed the cluster data")
	}
	if r := f.run("", "doctor"); !strings.HasPrefix(r.stdout, "Cluster bench: ") || r.stderr != "" {
		t.Errorf("doctor: %+v", r)
	}
	if r := f.run("", "doctor", "-f", "xml"); r.code != 2 || !strings.HasPrefix(r.stderr, `unknown format "xml"`) {
		t.Errorf("doctor -f xml: %+v", r)
	}
	f.hook = func(context.Context, memory.Request) error { return errors.New("store unreachable") }
	if r := f.run("", "doctor"); r.code != 2 || !strings.Contains(r.stderr, "store unreachable") {
		t.Errorf("doctor without a store: %+v", r)
	}
}

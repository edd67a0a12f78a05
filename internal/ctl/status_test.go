package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

func TestStatusOfUninitializedCluster(t *testing.T) {
	f := newFixture(t)
	f.mustRun("", "init", "-y")
	want := "=== Active sentinels ===\n\nNo active sentinels\n\n=== Active proxies ===\n\nNo active proxies\n\n=== " +
		"Keepers ===\n\nNo keepers available\n\n\nNo cluster available\n"
	if got := f.mustRun("", "status"); got != want {
		t.Errorf("status printed\n%q\nwant\n%q", got, want)
	}
	var r legacyStatus
	out := f.mustRun("", "status", "-f", "json")
	err := json.Unmarshal([]byte(out), &r)
	hasLists := r.Sentinels != nil && r.Proxies != nil && r.Keepers != nil
	if err != nil || !hasLists || !r.Cluster.Available {
		t.Errorf("status -f json printed %s, %v", out, err)
	}
}

func TestStatusErrors(t *testing.T) {
	f := newFixture(t)
	f.put(f.store.Raw().ClusterDataKey(), `{"formatVersion":2}`)
	f.mustFail("unsupported cluster data format version 2", "", "status")
	f.put(f.store.Raw().ClusterDataKey(), `{"formatVersion":1,"cluster":{"spec":{}}}`)
	f.mustFail("clusterdata validation failed: initMode undefined", "", "status")
	f.put(f.store.Raw().ClusterDataKey(), `{`)
	f.mustFail("cannot get cluster data: ", "", "status")
	f.load("async")
	f.mustFail("unrecognised output format xml", "", "status", "-f", "xml")
	f.hook = func(context.Context, memory.Request) error { return errors.New("store unreachable") }
	for _, args := range [][]string{
		{"status"}, {"status", "-f", "json"}, {"spec"}, {"clusterdata", "read"}, {"failkeeper", "keeper0"}, {"init", "-y"},
		{"update", "-p", "{}"},
	} {
		r := f.mustFail("cannot get cluster data: ", "", args...)
		if !strings.Contains(r.stderr, "store unreachable") || r.stdout != "" {
			t.Errorf("stolonctl %q without a store: %+v", args, r)
		}
	}
}

func TestStatusReportsInvalidSettings(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	cd := f.data()
	cd.Cluster.Spec.SleepInterval = &cluster.Duration{}
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
	out := f.mustRun("", "status")
	if !strings.Contains(out, "cluster spec: sleepInterval must be between 100ms and 24h, not 0s; using the default, 5s") {
		t.Errorf("status printed\n%s", out)
	}
	f.mustFail("Cannot update cluster spec: invalid cluster spec: sleepInterval must be between 100ms and 24h, not 1ns",
		"", "update", "--patch", `{"sleepInterval":"1ns"}`)
}

// Otherwise an operator might blame PostgreSQL and restart it.
func TestStatusExplainsStoreOutage(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.hook = func(context.Context, memory.Request) error { return &store.TimeoutError{Text: "etcd does not answer"} }
	stderr := f.run("", "status").stderr
	if !strings.HasPrefix(stderr, "cannot get cluster data: ") || !strings.Contains(stderr, "leave PostgreSQL alone") {
		t.Errorf("status printed %s", stderr)
	}
}

func TestStatusDefaultFormat(t *testing.T) {
	const old, table, coloured = "=== Active sentinels", "Cluster bench: ", "Cluster bench: \x1b["
	tests := []struct {
		name     string
		columns  int
		env      map[string]string
		args     []string
		want     string
		unwanted string
	}{
		{name: "0.17's for a script", want: old},
		{name: "a table on a terminal", columns: 80, want: coloured},
		{name: "NO_COLOR", columns: 80, env: map[string]string{"NO_COLOR": "1"}, want: table, unwanted: "\x1b"},
		{name: "the variable", env: map[string]string{statusFormatVariable: "table"}, want: table, unwanted: "\x1b"},
		{name: "the variable on a terminal", columns: 80, env: map[string]string{statusFormatVariable: "text"}, want: old},
		{
			name: "the flag wins", columns: 80, env: map[string]string{statusFormatVariable: "table"},
			args: []string{"-f", "text"}, want: old,
		},
		{name: "yaml", args: []string{"-f", "yaml"}, want: "cluster: \"bench\"\n"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t)
			f.load("async")
			f.columns = tt.columns
			maps.Copy(f.env, tt.env)
			out := f.mustRun("", append([]string{"status"}, tt.args...)...)
			if !strings.HasPrefix(out, tt.want) || (tt.unwanted != "" && strings.Contains(out, tt.unwanted)) {
				t.Errorf("status printed\n%q\nwant it to begin with %q, without %q", out, tt.want, tt.unwanted)
			}
		})
	}
	f := newFixture(t)
	f.load("async")
	f.env[statusFormatVariable] = "xml"
	f.mustFail("unrecognised output format xml", "", "status")
	var v map[string]any
	out := f.mustRun("", "status", "-f", "json-v2")
	if json.Unmarshal([]byte(out), &v) != nil || v["condition"] == nil || v["failover"] == nil {
		t.Errorf("json-v2 printed %s", out)
	}
}

// If etcd is out of space, it answers reads and keeps the leader's session, so all heartbeats seem late, as they do by
// a clock that is ahead. Only a write shows the difference.
func TestStatusDistinguishesFullStoreFromClockSkew(t *testing.T) {
	for _, full := range []bool{true, false} {
		f := newFixture(t)
		f.load("async")
		cd := f.data()
		cd.Cluster.Spec.SleepInterval = &cluster.Duration{Duration: 200 * time.Millisecond}
		f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
		publish := func(at time.Time) {
			for uid := range cd.Keepers {
				var info cluster.KeeperInfo
				kv, err := f.store.Raw().Get(t.Context(), f.store.Raw().KeeperKey(uid))
				if err != nil || json.Unmarshal(kv.Value, &info) != nil {
					t.Fatal(err)
				}
				info.Published = at
				f.put(f.store.Raw().KeeperKey(uid), string(store.Encode(info)))
			}
		}
		now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC) // stolonctl's
		for _, uid := range []string{"d7297857"} {
			f.put(f.store.Raw().ProxyKey(uid), string(store.Encode(cluster.ProxyInfo{
				UID: uid, Generation: cd.Proxy.Generation, ProxyTimeout: 15 * time.Second, Published: now.Add(-time.Minute),
			})))
		}
		publish(now.Add(-time.Minute))
		if !full {
			timer := time.AfterFunc(300*time.Millisecond, func() { publish(now.Add(-time.Minute + 300*time.Millisecond)) })
			defer timer.Stop()
		}
		out := f.mustRun("", "status", "-f", "table")
		if strings.Contains(out, "No process has written to the store for 60s") != full {
			t.Errorf("full: %t, status printed\n%s", full, out)
		}
	}
}

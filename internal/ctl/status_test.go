package ctl

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/status"
	statustext "stolon/internal/status/text"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// A cluster that is used without proxies has no problem for monitoring that reads the
// formats of 0.17.
func TestNoProxyIsNoProblemForScripts(t *testing.T) {
	b := newBench(t)
	b.load("async")
	if _, err := b.store.Commit(t.Context(), nil, []store.Op{{Key: b.store.ProxyKey("d7297857"), Delete: true}}); err != nil {
		t.Fatal(err)
	}
	if out := b.ok("", "status"); strings.Contains(out, "Problems") {
		t.Errorf("status printed %s", out)
	}
	if out := b.ok("", "status", "-f", "table"); !strings.Contains(out, "No proxy reports") {
		t.Errorf("status -f table printed %s", out)
	}
}

// Without a status, an operator may take PostgreSQL for the cause and restart it.
func TestStatusSaysWhatAStoreThatIsDownMeans(t *testing.T) {
	b := newBench(t)
	b.load("async")
	b.hook = func(context.Context, memory.Request) error { return &store.NoAnswerError{Text: "etcd does not answer"} }
	stderr := b.run("", "status").errout
	if !strings.HasPrefix(stderr, "cannot get cluster data: ") || !strings.Contains(stderr, "leave PostgreSQL alone") {
		t.Errorf("status printed %s", stderr)
	}
}

func TestStatusHasTheFormatThatSuitsItsOutput(t *testing.T) {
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
		{name: "the flag wins", columns: 80, env: map[string]string{statusFormatVariable: "table"}, args: []string{"-f", "text"}, want: old},
		{name: "yaml", args: []string{"-f", "yaml"}, want: "cluster: \"bench\"\n"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			b := newBench(t)
			b.load("async")
			b.columns = tt.columns
			for k, v := range tt.env {
				b.env[k] = v
			}
			out := b.ok("", append([]string{"status"}, tt.args...)...)
			if !strings.HasPrefix(out, tt.want) || tt.unwanted != "" && strings.Contains(out, tt.unwanted) {
				t.Errorf("status printed\n%q\nwant it to begin with %q, without %q", out, tt.want, tt.unwanted)
			}
		})
	}
	b := newBench(t)
	b.load("async")
	b.env[statusFormatVariable] = "xml"
	b.fails("unrecognised output format xml", "", "status")
	var v map[string]any
	if out := b.ok("", "status", "-f", "json-v2"); json.Unmarshal([]byte(out), &v) != nil || v["condition"] == nil || v["ifMasterDied"] == nil {
		t.Errorf("json-v2 printed %s", out)
	}
}

// etcd without space answers reads and keeps the leader's session, so that all processes
// seem to be late as they do by a clock that is ahead. Whether one of them writes tells.
func TestStatusTellsAFullStoreFromAWrongClock(t *testing.T) {
	for _, full := range []bool{true, false} {
		b := newBench(t)
		b.load("async")
		cd := b.data()
		cd.Cluster.Spec.SleepInterval = &cluster.Duration{Duration: 200 * time.Millisecond}
		b.put(b.store.ClusterDataKey(), string(store.Encode(cd)))
		publish := func(at time.Time) {
			for uid := range cd.Keepers {
				var info cluster.KeeperInfo
				kv, err := b.store.Get(t.Context(), b.store.KeeperKey(uid))
				if err != nil || json.Unmarshal(kv.Value, &info) != nil {
					t.Fatal(err)
				}
				info.Published = at
				b.put(b.store.KeeperKey(uid), string(store.Encode(info)))
			}
		}
		now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC) // stolonctl's
		for _, uid := range []string{"d7297857"} {
			b.put(b.store.ProxyKey(uid), string(store.Encode(cluster.ProxyInfo{UID: uid, Generation: cd.Proxy.Generation, ProxyTimeout: 15 * time.Second, Published: now.Add(-time.Minute)})))
		}
		publish(now.Add(-time.Minute))
		if !full {
			timer := time.AfterFunc(300*time.Millisecond, func() { publish(now.Add(-time.Minute + 300*time.Millisecond)) })
			defer timer.Stop()
		}
		out := b.ok("", "status", "-f", "table")
		if strings.Contains(out, "No process has written to the store for 60s") != full || strings.Contains(out, "This machine's clock is about") == full {
			t.Errorf("full: %t, status printed\n%s", full, out)
		}
	}
}

// script is a terminal on which something happens when a text appears.
type script struct {
	strings.Builder
	at   string
	then func()
}

func (s *script) Write(b []byte) (int, error) {
	n, err := s.Builder.Write(b)
	if s.then != nil && strings.Contains(string(b), s.at) {
		then := s.then
		s.then = nil
		then()
	}
	return n, err
}

// A change is shown when it happens: in place on a terminal, and elsewhere only when
// somebody does something else than before.
func TestStatusWatches(t *testing.T) {
	for _, columns := range []int{0, 80} {
		b := newBench(t)
		b.load("async")
		b.columns, b.env["NO_COLOR"] = columns, "1"
		ctx, cancel := context.WithCancel(t.Context())
		b.signals = func() (context.Context, func()) { return ctx, func() {} }
		out := &script{at: "keeper2"}
		out.then = func() {
			cd := b.data()
			cd.Keepers["keeper2"].Status.Ended = cluster.Died
			out.at, out.then = " dead ", cancel
			b.put(b.store.ClusterDataKey(), string(store.Encode(cd)))
		}
		b.stdout = out
		if r := b.run("", "status", "--watch", "-f", "table"); r.code != 0 || r.errout != "" {
			t.Errorf("status --watch: %+v", r)
		}
		if text := out.String(); strings.Contains(text, clearScreen) != (columns > 0) || strings.Contains(text, "impaired     Clients are served by keeper1.\n") != (columns > 0) || columns == 0 && strings.Count(text, "Cluster bench") != 2 {
			t.Errorf("with %d columns status --watch printed %q", columns, text)
		}
		cancel()
	}
}

func TestTheChangesBelowAWatchFitTheScreen(t *testing.T) {
	var s transitionLog
	s.record(status.Report{Condition: status.Healthy, Summary: "Clients are served by keeper0."})
	s.record(status.Report{Condition: status.Interrupted, Summary: "A switchover to keeper1 is in progress: the master is writing a checkpoint, and still serves clients."})
	text := s.text(statustext.Style{Width: 80})
	if !strings.Contains(text, "\n                           writing a checkpoint, and still serves clients.\n") {
		t.Errorf("the changes are %q", text)
	}
	for line := range strings.Lines(text) {
		if len(line) > 81 {
			t.Errorf("a line of %d columns: %q", len(line)-1, line)
		}
	}
}

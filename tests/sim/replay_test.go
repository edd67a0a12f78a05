package sim

import (
	"encoding/json"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/sentinel"
	sentinelplan "stolon/internal/sentinel/plan"
)

var exported = flag.String("replay", "", "decide again what is in this file, which \"stolonctl history --export\" has written, and nothing else")

var update = flag.Bool("update", false, "write what is decided now to testdata/failover.json; read the diff")

func TestMain(m *testing.M) {
	flag.Parse()
	if *exported != "" {
		if err := flag.Set("test.run", "^TestADecisionIsReplayed$"); err != nil {
			panic(err)
		}
	}
	os.Exit(m.Run())
}

// TestADecisionIsReplayed decides again what sentinels of real clusters once decided, and
// tells in what the outcome differs. testdata has what a failover with real PostgreSQL left.
func TestADecisionIsReplayed(t *testing.T) {
	file := *exported
	if file == "" {
		file = filepath.Join("testdata", "failover.json")
	} else if _, err := os.Stat(file); err != nil && !filepath.IsAbs(file) {
		file = filepath.Join("..", "..", file) // go test runs in the directory of the package
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var recordings []*sentinelplan.Recording
	if err := json.Unmarshal(b, &recordings); err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	if len(recordings) == 0 {
		t.Fatalf("%s holds no decision", file)
	}
	if *update && *exported == "" {
		recordings = decidedAnew(t, file, recordings)
	}
	for _, r := range recordings {
		t.Logf("%s: %q", r.Input.Wall.Format("2006-01-02 15:04:05.000"), r.Outcome.Did)
		for _, d := range sentinel.Replay(r) {
			t.Errorf("decided otherwise: %s was %v, is %v", d.Path, d.Removed, d.Added)
		}
	}
}

// decidedAnew writes the recordings with what is decided now, as "stolonctl history
// --export" would.
func decidedAnew(t *testing.T, file string, recordings []*sentinelplan.Recording) []*sentinelplan.Recording {
	for _, r := range recordings {
		r.Outcome = r.Again()
	}
	b, err := json.Marshal(recordings)
	var stored []*sentinelplan.Recording
	if err = errors.Join(err, json.Unmarshal(b, &stored)); err != nil {
		t.Fatal(err)
	}
	if b, err = json.MarshalIndent(stored, "", " "); err == nil {
		err = os.WriteFile(file, append(b, '\n'), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	return stored
}

// decideAgain replays the decisions that the store holds at the end.
func (t *truth) decideAgain() {
	st := t.s.keys.Decode(t.s.server.Dump())
	for _, stored := range cluster.ParseRecordedDecisions(st.Ext[cluster.ExtDecisions].Value) {
		r, err := sentinel.UnpackRecording(stored)
		if err != nil {
			t.fail("%v", err)
			return
		}
		if again := sentinel.Replay(r); len(again) > 0 {
			t.fail("%q of %s would be decided otherwise now: %v", r.Outcome.Did, r.Input.Wall, again)
		}
	}
}

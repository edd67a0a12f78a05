package sim

import (
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/sentinel"
	"stolon/internal/sentinel/plan"
)

var (
	recordingFile = flag.String("replay", "", `only replay the decisions in this file from "stolonctl history --export"`)
	update        = flag.Bool("update", false, "write the current outcomes to testdata/failover.json")
)

// TestRecordedDecisionsReplay repeats decisions of real sentinels, and shows how the outcomes
// differ. The default recording is a failover with real PostgreSQL.
func TestRecordedDecisionsReplay(t *testing.T) {
	file := *recordingFile
	if file == "" {
		file = filepath.Join("testdata", "failover.json")
		if *update {
			updateOutcomes(t, file)
		}
	} else if _, err := os.Stat(file); err != nil && !filepath.IsAbs(file) {
		file = filepath.Join("..", "..", file) // go test runs in the package's directory
	}

	for _, r := range readRecordings(t, file) {
		t.Logf("%s: %q", r.Input.Wall.Format("2006-01-02 15:04:05.000"), r.Outcome.Events)
		for _, d := range sentinel.Replay(r) {
			t.Errorf("%s: got %v, recorded %v", d.Path, d.Added, d.Removed)
		}
	}
}

func readRecordings(t *testing.T, file string) []*plan.Recording {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	var recordings []*plan.Recording
	if err := json.Unmarshal(content, &recordings); err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	if len(recordings) == 0 {
		t.Fatalf("%s has no decisions", file)
	}
	return recordings
}

func updateOutcomes(t *testing.T, file string) {
	t.Helper()
	write := func(recordings []*plan.Recording) {
		content, err := json.MarshalIndent(recordings, "", " ")
		if err == nil {
			err = os.WriteFile(file, append(content, '\n'), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	recordings := readRecordings(t, file)
	for _, r := range recordings {
		r.Outcome = r.Replay()
	}
	write(recordings)
	write(readRecordings(t, file)) // an export has been decoded once, which normalizes it
}

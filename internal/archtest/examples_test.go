package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A keeper enforces maxRetainedWal only while it has a session, so PostgreSQL needs a limit of its own, which must be
// the higher one (doc/operations/slots.md#when-wal-is-given-up).
func TestExamplesThatRetainWALAlsoLimitSlots(t *testing.T) {
	examples := map[string][]string{}
	for _, file := range findFiles(t, "examples", "") {
		if info, err := os.Stat(filepath.Join(repoRoot, file)); err == nil && !info.IsDir() {
			examples[file] = []string{readFile(t, file)}
		}
	}
	codeBlock := regexp.MustCompile("(?s)```.*?```")
	for _, page := range markdownPages(t) {
		examples[page] = codeBlock.FindAllString(readFile(t, page), -1)
	}

	// The sizes are missing from a match if a template computes them.
	retention := regexp.MustCompile(`maxRetainedWal(?:\\?"?: *(\d+)|" \()`)
	slotLimit := regexp.MustCompile(`max_slot_wal_keep_size(?:\\?"?: *\\?"?(\d+)([MG]B)|" \()`)
	found := 0
	for file, texts := range examples {
		for _, text := range texts {
			retained := retention.FindStringSubmatch(text)
			if retained == nil || retained[1] == "0" {
				continue
			}
			found++

			limit := slotLimit.FindStringSubmatch(text)
			if limit == nil {
				t.Errorf("%s sets maxRetainedWal, but not max_slot_wal_keep_size", file)
				continue
			}
			retainedMB, _ := strconv.Atoi(retained[1])
			limitMB, _ := strconv.Atoi(limit[1])
			if limit[2] == "GB" {
				limitMB *= 1024
			}
			if limit[1] != "" && limitMB <= retainedMB {
				t.Errorf("%s: got max_slot_wal_keep_size of %d MB, want more than %d", file, limitMB, retainedMB)
			}
		}
	}
	if found < 10 {
		t.Fatalf("found only %d examples that set maxRetainedWal", found)
	}
}

// Only the suite "kubernetes" has Helm to render the manifest, but its scripts can be compared on each commit.
func TestPlainManifestHasTheChartsScripts(t *testing.T) {
	const manifest, chart = "examples/kubernetes/stolon.yaml", "examples/kubernetes/chart/files/"
	block := regexp.MustCompile(`(?m)^  (\S+\.sh): \|\n((?:(?:    .*)?\n)*)`)
	scripts := block.FindAllStringSubmatch(readFile(t, manifest), -1)
	if len(scripts) == 0 {
		t.Fatalf("%s has no script", manifest)
	}
	for _, script := range scripts {
		if name := chart + script[1]; !slices.Equal(strings.Fields(script[2]), strings.Fields(readFile(t, name))) {
			t.Errorf(`%s differs from %s; run "./test update", after "./test kubernetes" has built Helm`, manifest, name)
		}
	}
}

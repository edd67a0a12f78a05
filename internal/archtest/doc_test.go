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

// markdownPages returns the paths of all pages of documentation.
func markdownPages(t *testing.T) []string {
	t.Helper()
	pages := slices.Concat(
		[]string{"README.md", "CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md"},
		findFiles(t, "doc", ".md"),
		findFiles(t, "examples", "README.md"),
	)
	if len(pages) < 20 {
		t.Fatalf("found only %d pages", len(pages))
	}
	return pages
}

func TestDocumentationLinksResolve(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)#]*)(#[^)]*)?\)`)
	for _, page := range markdownPages(t) {
		for _, m := range link.FindAllStringSubmatch(readFile(t, page), -1) {
			file, anchor := m[1], m[2]
			if strings.Contains(file, "://") {
				continue
			}
			target := page
			if file != "" {
				target = filepath.Join(filepath.Dir(page), file)
			}

			if _, err := os.Stat(filepath.Join(repoRoot, target)); err != nil {
				t.Errorf("%s links to %s: %v", page, file, err)
			} else if anchor != "" && !anchors(t, target)[anchor] {
				t.Errorf("%s links to %s%s, but there is no such heading", page, file, anchor)
			}
		}
	}
}

// Comments, messages, scripts and manifests name pages by their path from the root of the repository.
func TestPagesNamedInCodeExist(t *testing.T) {
	reference := regexp.MustCompile(`\b(doc/[a-z_/-]+\.md)(#[a-z0-9_-]+)?`)
	files := []string{"build", "test", "README.md", "CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md"}
	for _, dir := range []string{".github", "cmd", "doc", "examples", "internal", "tests"} {
		files = append(files, findFiles(t, dir, "")...)
	}

	found := 0
	for _, file := range files {
		if info, err := os.Lstat(filepath.Join(repoRoot, file)); err != nil || !info.Mode().IsRegular() {
			continue
		}
		for _, m := range reference.FindAllStringSubmatch(readFile(t, file), -1) {
			found++
			page, anchor := m[1], m[2]
			if _, err := os.Stat(filepath.Join(repoRoot, page)); err != nil {
				t.Errorf("%s names %s: %v", file, page, err)
			} else if anchor != "" && !anchors(t, page)[anchor] {
				t.Errorf("%s names %s%s, but there is no such heading", file, page, anchor)
			}
		}
	}
	if found < 100 {
		t.Fatalf("found only %d references", found)
	}
}

// anchors returns the URL fragments that GitHub generates for the headings of a page.
func anchors(t *testing.T, page string) map[string]bool {
	t.Helper()
	found := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(readFile(t, page), -1) {
		heading := regexp.MustCompile(`[^\p{L}\p{N} _-]`).ReplaceAllString(strings.ToLower(m[1]), "")
		found["#"+strings.ReplaceAll(heading, " ", "-")] = true
	}
	return found
}

// The integration tests run these scripts, so the pages must show exactly the same ones.
func TestDocumentedScriptsAreTheTestedOnes(t *testing.T) {
	for name, page := range map[string]string{
		"backup.sh":  "getting-started/install_by_hand.md",
		"resync.sh":  "operations/pitr.md",
		"restore.sh": "getting-started/install_by_hand.md",
		"by_hand.sh": "getting-started/upgrade.md",

		"backup_archive.sh":                         "getting-started/install_by_hand.md",
		"../../lib/harness/testdata/archive-wal.sh": "getting-started/install_by_hand.md",
	} {
		script := readFile(t, "tests/integration/testdata/"+name)
		if !strings.Contains(readFile(t, "doc/"+page), "\n```sh\n"+script+"```\n") {
			t.Errorf("no script in doc/%s equals tests/integration/testdata/%s", page, name)
		}
	}
}

// Scripts and alerts that were written for 0.17 match these lines (doc/compat.md).
func TestLogLinesOf017AreKept(t *testing.T) {
	var source strings.Builder
	for _, path := range findFiles(t, "internal", ".go") {
		if !strings.HasSuffix(path, "_test.go") {
			source.WriteString(readFile(t, path))
		}
	}
	for line := range strings.Lines(readFile(t, "internal/archtest/testdata/log_lines_017.txt")) {
		if literal := strconv.Quote(strings.TrimSpace(line)); !strings.Contains(source.String(), literal) {
			t.Errorf("no daemon logs %s", literal)
		}
	}
}

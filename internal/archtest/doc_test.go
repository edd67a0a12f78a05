package archtest

import (
	"go/version"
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
		findFiles(t, "tests", ".md"),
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

// citations are the forms in which comments, messages, scripts and manifests name a page, by its path or the end of it.
var citations = []*regexp.Regexp{
	regexp.MustCompile(`(?:\$\w+/)?(?P<page>\w[\w/-]*\.md)\b(?P<anchor>#[\w-]+)?`),
	regexp.MustCompile(`"(?P<heading>[^"\n]+)" in (?P<page>[\w/-]+\.md)`),
	// The tests of the installation execute the blocks below a heading.
	regexp.MustCompile(`\bpage (?P<page>[\w/-]+\.md) ["'](?P<heading>[^"'$\n]+)["']`),
}

func TestCitedPagesAndHeadingsExist(t *testing.T) {
	pages := markdownPages(t)
	files := []string{"build", "test", "Dockerfile", "README.md", "CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md"}
	for _, dir := range []string{".github", "cmd", "doc", "examples", "internal", "tests"} {
		files = append(files, findFiles(t, dir, "")...)
	}

	found := make([]int, len(citations))
	for _, file := range files {
		if info, err := os.Lstat(filepath.Join(repoRoot, file)); err != nil || !info.Mode().IsRegular() {
			continue
		}
		for line := range strings.Lines(readFile(t, file)) {
			if !strings.Contains(line, ".md") {
				continue
			}
			for i, form := range citations {
				for _, m := range form.FindAllStringSubmatch(line, -1) {
					found[i]++
					page, anchor := citedSection(form, m)
					if !slices.ContainsFunc(pages, func(p string) bool { return hasSection(t, p, page, anchor) }) {
						t.Errorf("%s cites %s%s, which doesn't exist", file, page, anchor)
					}
				}
			}
		}
	}
	if slices.Contains(found, 0) {
		t.Fatalf("found %v citations of each form", found)
	}
}

// citedSection returns what a match of one of the citations names. The anchor is "" if that is a whole page.
func citedSection(form *regexp.Regexp, match []string) (page, anchor string) {
	page = match[form.SubexpIndex("page")]
	if i := form.SubexpIndex("heading"); i >= 0 {
		return page, anchorOf(match[i])
	}
	return page, match[form.SubexpIndex("anchor")]
}

// hasSection reports whether path ends with page, and has the anchor unless that is "".
func hasSection(t *testing.T, path, page, anchor string) bool {
	t.Helper()
	return strings.HasSuffix("/"+path, "/"+page) && (anchor == "" || anchors(t, path)[anchor])
}

// anchors returns the URL fragments that GitHub generates for the headings of a page.
func anchors(t *testing.T, page string) map[string]bool {
	t.Helper()
	found := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(readFile(t, page), -1) {
		found[anchorOf(m[1])] = true
	}
	return found
}

var punctuation = regexp.MustCompile(`[^\p{L}\p{N} _-]`)

func anchorOf(heading string) string {
	return "#" + strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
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

// The tools that build the packages are modules of their own, and may need a later patch release than stolon does.
func TestPagesNameTheGoThatThePackagesNeed(t *testing.T) {
	directive := regexp.MustCompile(`(?m)^go (\S+)$`)
	var versions []string
	for _, path := range append(findFiles(t, "examples/packaging/tools", "go.mod"), "go.mod") {
		m := directive.FindStringSubmatch(readFile(t, path))
		if m == nil {
			t.Fatalf("%s names no version of Go", path)
		}
		versions = append(versions, "go"+m[1])
	}

	want := "Go " + strings.TrimPrefix(slices.MaxFunc(versions, version.Compare), "go") + " or later"
	for _, page := range []string{"README.md", "doc/getting-started/install.md"} {
		if !strings.Contains(readFile(t, page), want) {
			t.Errorf("%s doesn't say that the packages need %s", page, want)
		}
	}
}

// Scripts and alerts that were written for 0.17 match these lines (doc/reference/compat.md).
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

package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestLinksOfTheDocumentationLeadSomewhere(t *testing.T) {
	pages, err := filepath.Glob("../../doc/*.md")
	if err != nil || len(pages) < 10 {
		t.Fatalf("only %d pages: %v", len(pages), err)
	}
	commands, err := filepath.Glob("../../doc/commands/*.md")
	if err != nil || len(commands) < 10 {
		t.Fatalf("only %d pages of commands: %v", len(commands), err)
	}
	pages = append(pages, commands...)
	link := regexp.MustCompile(`\]\(([^)#]*)(#[^)]*)?\)`)
	for _, page := range append(pages, "../../README.md", "../../CONTRIBUTING.md", "../../CHANGELOG.md") {
		b, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range link.FindAllStringSubmatch(string(b), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			target := page
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(page), m[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s: %v", page, m[1], err)
			} else if m[2] != "" && !anchors(t, target)[m[2]] {
				t.Errorf("%s links to %s, which is no heading there", page, m[0])
			}
		}
	}
}

// anchors returns what links to the headings of a page end with, as GitHub makes it.
func anchors(t *testing.T, page string) map[string]bool {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(string(text), -1) {
		heading := regexp.MustCompile(`[^\p{L}\p{N} _-]`).ReplaceAllString(strings.ToLower(m[1]), "")
		found["#"+strings.ReplaceAll(heading, " ", "-")] = true
	}
	return found
}

// A line that begins with a fence and goes on closes no block: what follows it would be
// shown as part of the commands.
func TestEachBlockOfTheDocumentationIsClosed(t *testing.T) {
	for _, pattern := range []string{"*.md", "doc/*.md", "doc/commands/*.md", "examples/*/*.md"} {
		pages, err := filepath.Glob("../../" + pattern)
		if err != nil || len(pages) == 0 {
			t.Fatalf("no page is %s: %v", pattern, err)
		}
		for _, page := range pages {
			text, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}
			inside := false
			for n, line := range strings.Split(string(text), "\n") {
				if !strings.HasPrefix(line, "```") {
					continue
				}
				if inside && line != "```" {
					t.Errorf("%s:%d: %q closes no block", page, n+1, line)
				}
				inside = !inside
			}
			if inside {
				t.Errorf("%s ends inside a block", page)
			}
		}
	}
}

// Tests in tests/integration run the steps that these pages tell.
func TestStepsInPagesAreThoseTested(t *testing.T) {
	for name, page := range map[string]string{
		"adopt.sh": "initialization.md", "backup.sh": "pitr.md", "restore.sh": "pitr.md", "by_hand.sh": "manual_switchover.md",
		"upgrade.sh": "major_upgrade.md", "take.sh": "major_upgrade.md", "replicate.sh": "major_upgrade.md",
		"sequences.sh": "major_upgrade.md", "settle.sh": "major_upgrade.md", "return.sh": "major_upgrade.md",
		"archive-wal.sh": "pitr.md",
	} {
		text, err := os.ReadFile("../../doc/" + page)
		if err != nil {
			t.Fatal(err)
		}
		script, err := os.ReadFile("../../tests/integration/testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), "\n```sh\n"+string(script)+"```\n") {
			t.Errorf("no script in doc/%s is tests/integration/testdata/%s", page, name)
		}
	}
}

// TestTroubleshootingQuotesTheProgram looks up each heading of the page that
// quotes a message in the source code.
func TestTroubleshootingQuotesTheProgram(t *testing.T) {
	page, err := os.ReadFile("../../doc/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	var source strings.Builder
	for _, root := range []string{"../../cmd", "../../internal"} {
		err := filepath.WalkDir(root, func(path string, _ os.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			source.Write(text)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	headings := regexp.MustCompile("(?m)^### `([^`]+)`$").FindAllStringSubmatch(string(page), -1)
	if len(headings) < 10 {
		t.Fatalf("only %d headings quote a message", len(headings))
	}
	for _, m := range headings {
		if !strings.Contains(source.String(), m[1]) {
			t.Errorf("no message of the program says %q", m[1])
		}
	}
}

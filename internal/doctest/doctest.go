// Package doctest keeps the generated sections of the documentation current. A section is the text between the lines
// "<!-- generated: NAME -->" and "<!-- end -->". The package is for tests and development tools only.
package doctest

import (
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
)

const sectionEnd = "<!-- end -->\n"

// Section fails the test unless the section of the page at path has the content. With update it writes it instead.
func Section(t *testing.T, path, name, content string, update bool) {
	t.Helper()
	if err := checkOrUpdate(path, name, content, update); err != nil {
		t.Error(err)
	}
}

// Write replaces the content of a section of the page at path.
func Write(path, name, content string) error { return checkOrUpdate(path, name, content, true) }

func checkOrUpdate(path, name, content string, update bool) error {
	page, err := os.Open(path)
	if err != nil {
		return err
	}
	defer page.Close()

	// The tests of several packages, which run in parallel, may update one page.
	if err := syscall.Flock(int(page.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", path, err)
	}
	text, err := io.ReadAll(page)
	if err != nil {
		return err
	}

	begin := fmt.Sprintf("<!-- generated: %s -->\n", name)
	before, rest, _ := strings.Cut(string(text), begin)
	got, after, found := strings.Cut(rest, sectionEnd)
	switch {
	case !found:
		return fmt.Errorf("%s lacks the lines %q and %q", path, begin, sectionEnd)
	case got == content:
		return nil
	case !update:
		return fmt.Errorf(`the section %q of %s is out of date; see "Expected output" in CONTRIBUTING.md`, name, path)
	}
	return os.WriteFile(path, []byte(before+begin+content+sectionEnd+after), 0o644)
}

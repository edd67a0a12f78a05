// Package doctest keeps the generated sections of the documentation current. It is for tests only.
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

// Section checks that the page at path has the content between the lines "<!-- generated: NAME -->" and
// "<!-- end -->". With update it writes the content there instead.
func Section(t *testing.T, path, name, content string, update bool) {
	t.Helper()
	page, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer page.Close()

	// The tests of several packages, which run in parallel, may update one page.
	if err := syscall.Flock(int(page.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(page)
	if err != nil {
		t.Fatal(err)
	}

	begin := fmt.Sprintf("<!-- generated: %s -->\n", name)
	before, rest, _ := strings.Cut(string(text), begin)
	got, after, found := strings.Cut(rest, sectionEnd)
	switch {
	case !found:
		t.Errorf("%s lacks the lines %q and %q", path, begin, sectionEnd)
	case got == content:
	case !update:
		t.Errorf("the section %q of %s is out of date; run this test with -update", name, path)
	default:
		if err := os.WriteFile(path, []byte(before+begin+content+sectionEnd+after), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

package ctl

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

// replacingEditor returns an editor that replaces an old text with a new one. Each call uses the next pair.
func replacingEditor(t *testing.T, pairs ...string) func(string) error {
	return func(file string) error {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Error(err)
		}
		if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("others may read %s: %v, %v", file, info.Mode(), err)
		}
		if !strings.Contains(string(text), pairs[0]) {
			t.Errorf("%q isn't in what is edited:\n%s", pairs[0], text)
		}
		text = []byte(strings.Replace(string(text), pairs[0], pairs[1], 1))
		pairs = pairs[2:]
		return os.WriteFile(file, text, 0o600)
	}
}

func TestEdit(t *testing.T) {
	f := newFixture(t)
	t.Setenv("TMPDIR", t.TempDir())
	left := func() int {
		files, _ := filepath.Glob(filepath.Join(os.TempDir(), "stolon-*"))
		return len(files)
	}
	f.load("async")
	f.mustRun("", "update", "-p", `{"failInterval":"30s","pgHBA":[]}`)
	f.editor = replacingEditor(t, `"30s"`, `"40s"`)
	want := "- failInterval: \"30s\"\n+ failInterval: \"40s\"\nAre you sure you want to continue? [yes/no] "
	if out := f.mustRun("no\n", "edit"); out != want+"exiting\n" || f.data().Cluster.Spec.FailInterval.String() != "30s" {
		t.Errorf("edit, declined, printed %q", out)
	}
	f.editor = replacingEditor(t, `"30s"`, `"40s"`)
	out := f.mustRun("yes\n", "edit")
	if out != want || f.data().Cluster.Spec.FailInterval.String() != "40s" || f.data().Cluster.Spec.PGHBA == nil {
		t.Errorf("edit printed %q and made %+v", out, f.data().Cluster.Spec)
	}
	out = f.mustRun("", "history", "-n", "1")
	if !strings.Contains(out, "cluster spec changed, by ann@db1: failInterval 30s ->\n"+strings.Repeat(" ", 25)+"40s.") {
		t.Errorf("history printed %s", out)
	}
	f.editor = replacingEditor(t, `"40s"`, `"50s"`)
	out = f.mustRun("", "edit", "--dry-run")
	if !strings.Contains(out, `+ failInterval: "50s"`) || f.data().Cluster.Spec.FailInterval.String() != "40s" {
		t.Errorf("edit --dry-run printed %q", out)
	}
	f.editor = func(string) error { return nil }
	if out := f.mustRun("", "edit"); out != "No changes.\n" {
		t.Errorf("edit without a change printed %q", out)
	}
	if n := left(); n != 0 {
		t.Errorf("%d files are left", n)
	}
	f.editor = func(string) error { return errors.New("exit status 1") }
	f.mustFail("the editor failed, and nothing was written: exit status 1; your text is still in ", "", "edit")
	f.editor = func(file string) error {
		f.mustRun("", "update", "-p", `{"maxStandbys":7}`)
		return replacingEditor(t, `"40s"`, `"50s"`)(file)
	}
	r := f.run("", "edit", "-y")
	if r.code != 1 || !strings.HasPrefix(r.stderr,
		"another user has changed the cluster spec in the meantime; nothing was written; your text is still in ") {
		t.Errorf("edit beside another change: %+v", r)
	}
	if n := left(); n != 2 {
		t.Errorf("%d texts are kept, want 2", n)
	}
}

// After an error the editor opens again.
func TestEditReportsErrorsWithTheirLine(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for _, tt := range []struct{ edit, want string }{
		{`"failInterval": "30s"`, `line 3, column 2: invalid character '"' after object key:value pair`},
		{`"failIntervall": "30s",`, "unknown field failIntervall; did you mean failInterval? (line 2)"},
		{`"failInterval": "soon",`, `found "soon" (line 2)`},
		{`"failInterval": "1ns",`, "failInterval must be between 100ms and 8760h, not 1ns (line 2)"},
		{`"maxStandbys": "3",`, "(line 2)"},
		{`"role": "standby",`, "(line 2)"},
	} {
		f := newFixture(t)
		f.mustRun("", "init", "-y")
		f.editor = replacingEditor(t, "{\n", "{\n"+tt.edit+"\n", tt.edit, "")
		f.stdin = iotest.OneByteReader(strings.NewReader("yes\n"))
		r := f.run("", "edit")
		if r.code != 0 || !strings.Contains(r.stderr, tt.want) {
			t.Errorf("%s: %+v, want %q", tt.edit, r, tt.want)
		}
	}
}

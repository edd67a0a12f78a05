package ctl

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

// replacing returns an editor that replaces old by new, a pair after the other.
func replacing(t *testing.T, pairs ...string) func(string) error {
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
	b := newBench(t)
	t.Setenv("TMPDIR", t.TempDir())
	left := func() int {
		files, _ := filepath.Glob(filepath.Join(os.TempDir(), "stolon-*"))
		return len(files)
	}
	b.load("async")
	b.ok("", "update", "-p", `{"failInterval":"30s","pgHBA":[]}`)
	b.editor = replacing(t, `"30s"`, `"40s"`)
	want := "- failInterval: \"30s\"\n+ failInterval: \"40s\"\nAre you sure you want to continue? [yes/no] "
	if out := b.ok("no\n", "edit"); out != want+"exiting\n" || b.data().Cluster.Spec.FailInterval.String() != "30s" {
		t.Errorf("edit, answered by no, printed %q", out)
	}
	b.editor = replacing(t, `"30s"`, `"40s"`)
	if out := b.ok("yes\n", "edit"); out != want || b.data().Cluster.Spec.FailInterval.String() != "40s" || b.data().Cluster.Spec.PGHBA == nil {
		t.Errorf("edit printed %q and made %+v", out, b.data().Cluster.Spec)
	}
	if out := b.ok("", "history", "-n", "1"); !strings.Contains(out, "cluster spec changed, by ann@db1: failInterval 30s ->\n"+strings.Repeat(" ", 25)+"40s.") {
		t.Errorf("history printed %s", out)
	}
	b.editor = replacing(t, `"40s"`, `"50s"`)
	if out := b.ok("", "edit", "--dry-run"); !strings.Contains(out, `+ failInterval: "50s"`) || b.data().Cluster.Spec.FailInterval.String() != "40s" {
		t.Errorf("edit --dry-run printed %q", out)
	}
	b.editor = func(string) error { return nil }
	if out := b.ok("", "edit"); out != "No changes.\n" {
		t.Errorf("edit without a change printed %q", out)
	}
	if n := left(); n != 0 {
		t.Errorf("%d files are left", n)
	}
	b.editor = func(string) error { return errors.New("exit status 1") }
	b.fails("the editor failed, and nothing was written: exit status 1; your text is still in ", "", "edit")
	b.editor = func(file string) error {
		b.ok("", "update", "-p", `{"maxStandbys":7}`)
		return replacing(t, `"40s"`, `"50s"`)(file)
	}
	if r := b.run("", "edit", "-y"); r.code != 1 || !strings.HasPrefix(r.errout, "another user has changed the cluster spec in the meantime; nothing was written; your text is still in ") {
		t.Errorf("edit beside another change: %+v", r)
	}
	if n := left(); n != 2 {
		t.Errorf("%d texts are kept, want 2", n)
	}
}

// What is wrong is told with its line, and edited again.
func TestEditTellsWhatIsWrong(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for _, tt := range []struct{ edit, want string }{
		{"\"failInterval\": \"30s\"", "line 3: invalid character '\"' after object key:value pair"},
		{`"failIntervall": "30s",`, "line 2: unknown field failIntervall"},
		{`"failInterval": "soon",`, "line 2: failInterval: duration: time: invalid duration"},
		{`"failInterval": "1ns",`, "line 2: Cannot update cluster spec: invalid cluster spec: failInterval must be between 100ms and 8760h"},
		{`"maxStandbys": "3",`, "line 2: "},
		{`"role": "standby",`, "line 2: "},
	} {
		b := newBench(t)
		b.ok("", "init", "-y")
		b.editor = replacing(t, "{\n", "{\n"+tt.edit+"\n", tt.edit, "")
		b.stdin = iotest.OneByteReader(strings.NewReader("yes\n"))
		r := b.run("", "edit")
		if r.code != 0 || !strings.Contains(r.errout, ": "+tt.want) {
			t.Errorf("%s: %+v, want %q", tt.edit, r, tt.want)
		}
	}
}

func TestUpdateDryRun(t *testing.T) {
	b := newBench(t)
	b.load("async")
	before := b.server.Revision()
	patch := `{"pgParameters":{"max_connections":"300","work_mem":"1GB"},"maxStandbys":9}`
	out := b.run("", "update", "--dry-run", "-p", patch).out // no keeper here can ask PostgreSQL
	for _, want := range []string{
		"+ maxStandbys: 9\n", `+ pgParameters.max_connections: "300"` + "\n", `+ pgParameters.work_mem: "1GB"` + "\n",
		"PostgreSQL must be restarted for max_connections, max_replication_slots, max_wal_senders on keeper0, keeper2, keeper1.\nautomaticPgRestart is not set",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("update --dry-run printed\n%s\nwithout %q", out, want)
		}
	}
	if out := b.ok("", "update", "--dry-run", "-p", `{"automaticPgRestart":true,"maxStandbys":9}`); !strings.Contains(out, "the keepers restart it") {
		t.Errorf("with automaticPgRestart: %s", out)
	}
	if out := b.ok("", "update", "--dry-run", "-p", `{}`); out != "The cluster spec doesn't change.\n" {
		t.Errorf("without a change: %s", out)
	}
	if r := b.run("", "update", "--dry-run", "-p", `{"pgParameters":{"hba_file":"x"},"nope":1}`); r.code != 0 || !strings.Contains(r.errout, "hba_file is ignored") || !strings.Contains(r.errout, `no field "nope"`) {
		t.Errorf("with what is ignored: %+v", r)
	}
	b.fails("Cannot update cluster spec: invalid cluster spec: maxStandbys must be at least 1", "", "update", "--dry-run", "-p", `{"maxStandbys":0}`)
	if b.server.Revision() != before {
		t.Error("update --dry-run wrote")
	}
}

func TestExplain(t *testing.T) {
	b := newBench(t)
	b.closed = errors.New("this needs no store")
	want := `failInterval: duration such as "1m30s", between 100ms and 8760h; default "20s"
  How long a keeper may be silent before it counts as failed, and a master is
  replaced. The minimum is twice sleepInterval plus the sentinels'
  --store-timeout; it also applies if the value is lower. A change takes effect
  at once, without a restart.
`
	if out := b.ok("", "spec", "--explain", "failinterval"); out != want {
		t.Errorf("got\n%s\nwant\n%s", out, want)
	}
	if out := b.ok("", "spec", "--explain", "newConfig"); strings.Count(out, "newConfig.") != 3 {
		t.Errorf("newConfig is explained by\n%s", out)
	}
	if out := b.ok("", "spec", "--explain", "all"); strings.Count(out, "\n\n") < 40 {
		t.Errorf("all fields are\n%s", out)
	}
	b.fails(`the cluster spec has no field "interval"; did you mean sleepInterval, failInterval, `, "", "spec", "--explain", "interval")
	b.fails(`the cluster spec has no field "xyz"; "stolonctl spec --explain all"`, "", "spec", "--explain", "xyz")
	if out := b.ok("", "spec", "--schema"); !strings.HasPrefix(out, "{\n  \"$schema\"") {
		t.Errorf("the schema is %s", out)
	}
}

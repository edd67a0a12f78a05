package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/testutil"
)

func TestSignalFilesMatchTheConfig(t *testing.T) {
	tests := []struct {
		name             string
		recovery         *conf.Recovery
		standby, recover bool
	}{
		{"primary", nil, false, false},
		{"standby", &conf.Recovery{Standby: true}, true, false},
		{"recovery", &conf.Recovery{}, false, true},
	}
	for _, before := range tests {
		for _, tt := range tests {
			t.Run(before.name+" to "+tt.name, func(t *testing.T) {
				d := newDir(t, testutil.Options(t))
				testutil.DataDir(t, d.Path(), 1)
				testutil.Must(t, d.Config().WriteForStart(conf.Config{Recovery: before.recovery}, false))
				testutil.Must(t, d.Config().WriteForStart(conf.Config{Recovery: tt.recovery}, false))
				l, err := d.ReadFiles()
				testutil.Must(t, err)
				if l.StandbySignal != tt.standby || l.RecoverySignal != tt.recover {
					t.Errorf("standby.signal %t, recovery.signal %t", l.StandbySignal, l.RecoverySignal)
				}
			})
		}
	}
}

func TestWriteForStartWritesTheFilesOf017(t *testing.T) {
	d := newDir(t, testutil.Options(t))
	testutil.DataDir(t, d.Path(), 1)
	c := conf.Config{Parameters: map[string]string{"port": "5432"}, HBA: []string{"local all all trust"}}
	read := func(name string) string {
		t.Helper()
		fi, err := os.Lstat(filepath.Join(d.Path(), name))
		testutil.Must(t, err)
		if fi.Mode() != 0o600 {
			t.Errorf("mode of %s is %v", name, fi.Mode())
		}
		b, err := os.ReadFile(filepath.Join(d.Path(), name))
		testutil.Must(t, err)
		return string(b)
	}
	testutil.Must(t, d.Config().WriteForStart(c, true))
	if got, want := read(layout.FirstStartConf), "port = '5432'\n"; got != want {
		t.Errorf("first configuration without another = %q, want %q", got, want)
	}
	testutil.Must(t, d.Config().WriteForStart(c, false))
	testutil.Must(t, d.Config().WriteForStart(c, true))
	if got, want := read(layout.FirstStartConf), "include 'postgresql.conf'\nport = '5432'\n"; got != want {
		t.Errorf("first configuration = %q, want %q", got, want)
	}
	if got, want := read("postgresql.conf"), conf.MainFile(c); got != want {
		t.Errorf("postgresql.conf = %q, want %q", got, want)
	}
	if got, want := read("pg_hba.conf"), "local all all trust\n"; got != want {
		t.Errorf("pg_hba.conf = %q, want %q", got, want)
	}
	testutil.Must(t, os.Remove(filepath.Join(d.Path(), "postgresql.auto.conf")))
	testutil.Must(t, os.Symlink(os.DevNull, filepath.Join(d.Path(), "postgresql.auto.conf")))
	if d.Config().isForeign() {
		t.Error("data with the link of 0.17 is not recognized as a keeper's")
	}
	testutil.Must(t, d.Config().WriteForStart(c, false))
	if got := read("postgresql.auto.conf"); got != emptyAutoConf {
		t.Errorf("postgresql.auto.conf has %q instead of the link", got)
	}
	testutil.Must(t, os.WriteFile(filepath.Join(d.Path(), "postgresql.auto.conf"), []byte("port = 1"), 0o600))
	testutil.Must(t, d.Config().WriteForStart(c, false))
	if got := read("postgresql.auto.conf"); got != emptyAutoConf {
		t.Errorf("postgresql.auto.conf has %q", got)
	}
	if left, _ := filepath.Glob(filepath.Join(d.Path(), "*.tmp?*")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// protocol.md K49. The old postgresql.conf has the list itself, as that of 0.17 does.
func TestMainFileIsReplacedOnlyAfterTheInstanceFile(t *testing.T) {
	dir := t.TempDir() // it lacks the directory of that file
	const old = "synchronous_standby_names = 'a'\n"
	testutil.Must(t, os.WriteFile(filepath.Join(dir, layout.MainConf), []byte(old), 0o600))
	err := ConfigOf(dir).Write(conf.Config{Parameters: map[string]string{conf.SyncStandbyNames: "a"}})
	if got, _ := fileutil.ReadOptional(filepath.Join(dir, layout.MainConf)); err == nil || got != old {
		t.Errorf("got %q and the error %v, want the old file and an error", got, err)
	}
}

func TestPgIdentReplacesAndRestoresTheOperatorsFile(t *testing.T) {
	dir := t.TempDir()
	testutil.DataDir(t, dir, 1)
	path := filepath.Join(dir, "pg_ident.conf")
	testutil.Must(t, os.WriteFile(path, []byte("own"), 0o600))
	testutil.Must(t, ConfigOf(dir).WriteForStart(conf.Config{Ident: conf.Ident{Text: "during an adoption"}}, true))

	for _, tt := range []struct {
		ident conf.Ident
		want  string
	}{
		{conf.Ident{}, "own"},
		{conf.Ident{Text: "first"}, "first"},
		{conf.Ident{Text: "second"}, "second"},
		{conf.Ident{}, "second"},
		{conf.Ident{Restore: true}, "own"},
		{conf.Ident{Restore: true}, "own"},
	} {
		testutil.Must(t, ConfigOf(dir).Write(conf.Config{Ident: tt.ident}))
		if got, err := fileutil.ReadOptional(path); got != tt.want {
			t.Errorf("after %+v: got %q, %v, want %q", tt.ident, got, err, tt.want)
		}
	}
}

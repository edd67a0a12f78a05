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
				testutil.Must(t, d.Config().WriteForStart(conf.Config{Recovery: before.recovery}, false, 15))
				testutil.Must(t, d.Config().WriteForStart(conf.Config{Recovery: tt.recovery}, false, 15))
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
	testutil.Must(t, d.Config().WriteForStart(c, true, 15))
	if got, want := read(layout.FirstStartConf), "port = '5432'\n"; got != want {
		t.Errorf("first configuration without another = %q, want %q", got, want)
	}
	testutil.Must(t, d.Config().WriteForStart(c, false, 15))
	testutil.Must(t, d.Config().WriteForStart(c, true, 15))
	if got, want := read(layout.FirstStartConf), "include 'postgresql.conf'\nport = '5432'\n"; got != want {
		t.Errorf("first configuration = %q, want %q", got, want)
	}
	if got, want := read("postgresql.conf"), "port = '5432'\n"; got != want {
		t.Errorf("postgresql.conf = %q, want %q", got, want)
	}
	if got, want := read("pg_hba.conf"), "local all all trust\n"; got != want {
		t.Errorf("pg_hba.conf = %q, want %q", got, want)
	}
	testutil.Must(t, os.Remove(filepath.Join(d.Path(), "postgresql.auto.conf")))
	testutil.Must(t, os.WriteFile(filepath.Join(d.Path(), "postgresql.auto.conf"), []byte("port = 1"), 0o600))
	testutil.Must(t, d.Config().WriteForStart(c, false, 15))
	if to, err := os.Readlink(filepath.Join(d.Path(), "postgresql.auto.conf")); err != nil || to != "/dev/null" {
		t.Errorf("postgresql.auto.conf leads to %q, %v", to, err)
	}
	testutil.Must(t, d.Config().WriteForStart(c, false, 17))
	if got := read("postgresql.auto.conf"); got != emptyAutoConf {
		t.Errorf("postgresql.auto.conf of PostgreSQL 17 has %q", got)
	}
	if left, _ := filepath.Glob(filepath.Join(d.Path(), "*.tmp*")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestPgIdentReplacesAndRestoresTheOperatorsFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "pg_ident.conf")
	testutil.Must(t, os.WriteFile(path, []byte("own"), 0o600))
	testutil.Must(t, ConfigOf(dir).WriteForStart(conf.Config{Ident: conf.Ident{Text: "during an adoption"}}, true, 15))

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

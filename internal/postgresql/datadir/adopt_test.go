package datadir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/testutil"
)

// The data's own configuration is included in every first start, even after interruptions, and is
// kept after the keeper's configuration has replaced it.
func TestAdoptionSavesOriginalConfig(t *testing.T) {
	ctx := t.Context()
	d := newDir(t, testutil.Options(t))
	testutil.DataDir(t, d.Path(), 1)
	outside := filepath.Join(t.TempDir(), "postgresql.conf")
	testutil.Must(t, os.WriteFile(outside, nil, 0o600))
	put := func(name, text string) {
		t.Helper()
		testutil.Must(t, os.RemoveAll(filepath.Join(d.Path(), name)))
		testutil.Must(t, os.WriteFile(filepath.Join(d.Path(), name), []byte(text), 0o600))
	}
	read := func(name string) string {
		t.Helper()
		b, err := os.ReadFile(filepath.Join(d.Path(), name))
		testutil.Must(t, err)
		return string(b)
	}
	const altered, hba = "max_prepared_transactions = '5'\nport = '1'\n", "local all all peer\n"
	started := `postgres "-D" "/old" "-c" "config_file=` + outside + `" "--work_mem=8MB"` + "\n"
	put("postgresql.auto.conf", altered)
	put("pg_hba.conf", hba)
	put("postmaster.opts", started)

	c := conf.Config{Parameters: map[string]string{"port": "5432"}, HBA: []string{"local all all trust"}}
	first := func(when string) {
		t.Helper()
		testutil.Must(t, d.Config().WriteForStart(c, true))
		want := "include '" + outside + "'\ninclude 'stolon-adopting/alters.conf'\nport = '5432'\n"
		if got := read(layout.FirstStartConf); got != want {
			t.Errorf("%s: configuration = %q, want %q", when, got, want)
		}
		got, want := read("stolon-adopting/alters.conf"), "max_prepared_transactions = '5'\nwork_mem = '8MB'\n"
		if got != want {
			t.Errorf("%s: alters.conf = %q, want %q", when, got, want)
		}
		if got := read("pg_hba.conf"); got != hba {
			t.Errorf("%s: pg_hba.conf is %q already", when, got)
		}
		// as PostgreSQL does
		put("postmaster.opts", `postgres "-c" "config_file=`+filepath.Join(d.Path(), layout.FirstStartConf)+`"`+"\n")
	}
	first("first start")
	first("after an interruption")
	testutil.Must(t, d.RollbackAdoption(ctx))
	if got := read("postgresql.auto.conf") + read("postmaster.opts"); got != altered+started {
		t.Errorf("after the rollback: %q", got)
	}
	if fileutil.Exists(filepath.Join(d.Path(), layout.AutoConfTemp)) {
		t.Error("ALTER SYSTEM still fails after the rollback")
	}
	first("after a failure")

	testutil.Must(t, d.Config().WriteForStart(c, false))
	got := read("stolon-original-config/postgresql.auto.conf") + read("stolon-original-config/pg_hba.conf")
	if got != altered+hba {
		t.Errorf("kept: %q", got)
	}
	// Adopted again, it is data of our own.
	testutil.Must(t, d.Config().WriteForStart(c, true))
	if got, want := read(layout.FirstStartConf), "include 'postgresql.conf'\nport = '5432'\n"; got != want {
		t.Errorf("configuration of our own data = %q, want %q", got, want)
	}
}

// After a failed adoption the data has its old role: standby, archive recovery or primary.
func TestRollbackRestoresSignalFiles(t *testing.T) {
	for _, was := range []string{layout.StandbySignal, layout.RecoverySignal, ""} {
		for _, standby := range []bool{true, false} {
			d := newDir(t, testutil.Options(t))
			testutil.DataDir(t, d.Path(), 1)
			testutil.Must(t, os.WriteFile(filepath.Join(d.Path(), layout.AutoConf), nil, 0o600))
			if was != "" {
				testutil.Must(t, os.WriteFile(filepath.Join(d.Path(), was), nil, 0o600))
			}
			c := conf.Config{}
			if standby {
				c.Recovery = &conf.Recovery{Standby: true}
			}
			testutil.Must(t, d.Config().WriteForStart(c, true))
			testutil.Must(t, d.RollbackAdoption(t.Context()))
			for _, name := range []string{layout.StandbySignal, layout.RecoverySignal} {
				if there := fileutil.Exists(filepath.Join(d.Path(), name)); there != (name == was) {
					t.Errorf("data with %q, started as a standby: %t: after the rollback it has %s: %t", was, standby, name, there)
				}
			}
		}
	}
}

// A backup by pg_basebackup leaves out the link that stands for postgresql.auto.conf in older data.
func TestAdoptionSkipsBackupOfKeeperData(t *testing.T) {
	d := newDir(t, testutil.Options(t))
	testutil.DataDir(t, d.Path(), 1)
	testutil.Must(t, os.WriteFile(filepath.Join(d.Path(), layout.FirstStartConf), nil, 0o600))
	testutil.Must(t, d.Config().WriteForStart(conf.Config{}, true))
	if fileutil.Exists(filepath.Join(d.Path(), layout.AdoptingDir)) {
		t.Error("a keeper's data was treated as foreign data")
	}
}

func TestAdoptionNamesMissingConfigFile(t *testing.T) {
	d := newDir(t, testutil.Options(t))
	testutil.DataDir(t, d.Path(), 1)
	testutil.Must(t, os.WriteFile(filepath.Join(d.Path(), "postmaster.opts"),
		[]byte(`postgres "-c" "config_file=/none/postgresql.conf"`), 0o600))
	err := d.Config().WriteForStart(conf.Config{}, true)
	if err == nil || !strings.Contains(err.Error(), "/none/postgresql.conf") ||
		!strings.Contains(err.Error(), "put a copy in "+d.Path()) {
		t.Errorf("WriteForStart = %v", err)
	}
}

package postgresql

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/postgresql/conf"
)

// What data was configured with is part of each first start, whatever came
// between them, and kept once the keeper's own configuration is in its place.
func TestTheConfigurationOfExistingDataIsKept(t *testing.T) {
	for _, major := range []int{refusesAlterSystem - 1, refusesAlterSystem} {
		keepsConfiguration(t, major)
	}
}

func keepsConfiguration(t *testing.T, major int) {
	t.Helper()
	ctx := context.Background()
	i := instance(t)
	dataDir(t, i.o.DataDir, 1)
	outside := filepath.Join(t.TempDir(), "postgresql.conf")
	must(t, os.WriteFile(outside, nil, 0o600))
	put := func(name, text string) {
		t.Helper()
		must(t, os.RemoveAll(filepath.Join(i.o.DataDir, name)))
		must(t, os.WriteFile(filepath.Join(i.o.DataDir, name), []byte(text), 0o600))
	}
	read := func(name string) string {
		t.Helper()
		b, err := os.ReadFile(filepath.Join(i.o.DataDir, name))
		must(t, err)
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
		must(t, i.writeStartFiles(c, true, major))
		want := "include '" + outside + "'\ninclude 'stolon-adopting/alters.conf'\nport = '5432'\n"
		if got := read(firstConf); got != want {
			t.Errorf("%s: configuration = %q, want %q", when, got, want)
		}
		if got, want := read("stolon-adopting/alters.conf"), "max_prepared_transactions = '5'\nwork_mem = '8MB'\n"; got != want {
			t.Errorf("%s: alters.conf = %q, want %q", when, got, want)
		}
		if got := read("pg_hba.conf"); got != hba {
			t.Errorf("%s: pg_hba.conf is %q already", when, got)
		}
		put("postmaster.opts", `postgres "-c" "config_file=`+filepath.Join(i.o.DataDir, firstConf)+`"`+"\n") // as PostgreSQL does
	}
	first("first start")
	first("after an interruption")
	must(t, i.RollbackAdoption(ctx))
	if got := read("postgresql.auto.conf") + read("postmaster.opts"); got != altered+started {
		t.Errorf("given back: %q", got)
	}
	first("after a failure")

	must(t, i.writeStartFiles(c, false, major))
	if got := read("stolon-original-config/postgresql.auto.conf") + read("stolon-original-config/pg_hba.conf"); got != altered+hba {
		t.Errorf("kept: %q", got)
	}
	// Adopted again, it is data of our own.
	must(t, i.writeStartFiles(c, true, major))
	if got, want := read(firstConf), "include 'postgresql.conf'\nport = '5432'\n"; got != want {
		t.Errorf("configuration of our own data = %q, want %q", got, want)
	}
}

// Data that was not adopted is again what it was: a standby, data that recovers from
// an archive, or a primary's.
func TestDataIsGivenBackAsWhatItWas(t *testing.T) {
	for _, was := range []string{standbySignal, recoverySignal, ""} {
		for _, standby := range []bool{true, false} {
			i := instance(t)
			dataDir(t, i.o.DataDir, 1)
			must(t, os.WriteFile(filepath.Join(i.o.DataDir, autoConf), nil, 0o600))
			if was != "" {
				must(t, os.WriteFile(filepath.Join(i.o.DataDir, was), nil, 0o600))
			}
			c := conf.Config{}
			if standby {
				c.Recovery = &conf.Recovery{Standby: true}
			}
			must(t, i.writeStartFiles(c, true, 15))
			must(t, i.RollbackAdoption(t.Context()))
			for _, name := range []string{standbySignal, recoverySignal} {
				if there := exists(filepath.Join(i.o.DataDir, name)); there != (name == was) {
					t.Errorf("data with %q, started as a standby: %t: given back with %s: %t", was, standby, name, there)
				}
			}
		}
	}
}

// A backup by pg_basebackup leaves out the link that stands for postgresql.auto.conf.
func TestABackupOfOurOwnHasNoConfigurationToKeep(t *testing.T) {
	i := instance(t)
	dataDir(t, i.o.DataDir, 1)
	must(t, os.WriteFile(filepath.Join(i.o.DataDir, firstConf), nil, 0o600))
	must(t, i.writeStartFiles(conf.Config{}, true, 15))
	if exists(filepath.Join(i.o.DataDir, adoptingDir)) {
		t.Error("it was taken for data from elsewhere")
	}
}

func TestAMissingConfigurationFileIsNamed(t *testing.T) {
	i := instance(t)
	dataDir(t, i.o.DataDir, 1)
	must(t, os.WriteFile(filepath.Join(i.o.DataDir, "postmaster.opts"), []byte(`postgres "-c" "config_file=/none/postgresql.conf"`), 0o600))
	err := i.writeStartFiles(conf.Config{}, true, 15)
	if err == nil || !strings.Contains(err.Error(), "/none/postgresql.conf") || !strings.Contains(err.Error(), "put a copy in "+i.o.DataDir) {
		t.Errorf("prepare = %v", err)
	}
}

func TestLastWords(t *testing.T) {
	w := &lastWords{done: make(chan struct{})}
	close(w.done)
	for _, line := range []string{
		`2026-12-18 04:26:50 UTC [1] LOG:  starting PostgreSQL`,
		`2026-12-18 04:26:50 UTC [2] me@postgres FATAL:  the database system is starting up`,
		`2026-12-18 04:26:50 UTC [3] LOG:  redo starts`,
		`2026-12-18 04:26:50 UTC [3] HINT:  of no fatal error`,
		`2026-12-18 04:26:50 UTC [3] FATAL:  maximum number of prepared transactions reached`,
		`2026-12-18 04:26:50 UTC [3] HINT:  Increase max_prepared_transactions (currently 0).`,
		`2026-12-18 04:26:50 UTC [1] LOG:  startup process (PID 3) exited with exit code 1`,
	} {
		w.note(line)
	}
	if got, want := w.String(), "maximum number of prepared transactions reached; Increase max_prepared_transactions (currently 0)."; got != want {
		t.Errorf("String() = %q, want %q", got, want)
	}
}

// The fatal error alone doesn't say which port is in use.
func TestAPortInUseIsNamed(t *testing.T) {
	w := &lastWords{done: make(chan struct{})}
	close(w.done)
	for _, line := range []string{
		`2026-12-18 04:26:50 UTC [1] LOG:  could not bind IPv4 address "10.0.0.1": Address already in use`,
		`2026-12-18 04:26:50 UTC [1] HINT:  Is another postmaster already running on port 5433? If not, wait a few seconds and retry.`,
		`2026-12-18 04:26:50 UTC [1] WARNING:  could not create listen socket for "10.0.0.1"`,
		`2026-12-18 04:26:50 UTC [1] FATAL:  could not create any TCP/IP sockets`,
		`2026-12-18 04:26:50 UTC [1] LOG:  database system is shut down`,
	} {
		w.note(line)
	}
	want := `could not create any TCP/IP sockets; could not bind IPv4 address "10.0.0.1": Address already in use; ` +
		`Is another postmaster already running on port 5433? If not, wait a few seconds and retry.`
	if got := w.String(); got != want {
		t.Errorf("String() = %q, want %q", got, want)
	}
}

// A restore_command must not fail to write its messages because the keeper was killed:
// PostgreSQL would take that for the end of the archive.
func TestARecoveryPrintsToWhereTheKeeperDoes(t *testing.T) {
	own, err := os.Readlink("/proc/self/fd/2")
	must(t, err)
	for name, tt := range map[string]struct {
		recovery *conf.Recovery
		same     bool
	}{"recovery": {&conf.Recovery{}, true}, "none": {nil, false}} {
		i := instance(t)
		dataDir(t, i.o.DataDir, 1)
		i.o.BinDir = t.TempDir()
		must(t, os.WriteFile(filepath.Join(i.o.BinDir, "postgres"), []byte("#!/bin/sh\nreadlink /proc/$$/fd/2 >$0.fd\n"), 0o700))
		if err := i.Start(t.Context(), conf.Config{Recovery: tt.recovery}, true); err == nil {
			t.Fatal("Start of a program that ends = nil")
		}
		got, err := os.ReadFile(filepath.Join(i.o.BinDir, "postgres.fd"))
		must(t, err)
		if (strings.TrimSpace(string(got)) == own) != tt.same {
			t.Errorf("%s: PostgreSQL prints to %s, the keeper to %s", name, got, own)
		}
	}
}

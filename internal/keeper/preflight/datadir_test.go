package preflight

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/postgresql/conf"
)

func TestDataDirIsCreatedAndChecked(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	c := &Config{Options: withSetup(conf.Setup{DataDir: dir})}
	l, logged := newLogger()
	accepted := func(what, warning string) {
		t.Helper()
		logged.Reset()
		if err := c.makeDataDir(l); err != nil || !logMatches(logged, warning) {
			t.Errorf("%s: makeDataDir = %v, logged %q, want %q", what, err, logged, warning)
		}
	}
	rejected := func(what string) {
		t.Helper()
		if err := c.makeDataDir(l); !errorMatches(err, "wrong data dir owner or mode", "--data-dir") {
			t.Errorf("%s: makeDataDir = %v", what, err)
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	accepted("a new one", "")
	accepted("an existing one", "")
	if fi, err := os.Stat(dir); err != nil || fi.Mode().Perm() != 0o700 {
		t.Errorf("created %v, %v", fi, err)
	}
	must(os.Chmod(dir, 0o777)) // as many container volumes are
	accepted("a world-writable data dir", "other users of this machine")
	must(os.Chmod(dir, 0o300))
	rejected("a data dir that can't be read")
	must(os.Chmod(dir, 0o750))

	pgdata := filepath.Join(dir, "postgres")
	must(os.Mkdir(pgdata, 0o755))
	accepted("an empty PostgreSQL directory", "revoking access")
	must(os.MkdirAll(filepath.Join(pgdata, "pg_wal"), 0o755))
	accepted("one with an empty pg_wal", "")
	if _, err := os.Stat(filepath.Join(pgdata, "pg_wal")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an empty pg_wal would make initdb fail: %v", err)
	}

	must(os.MkdirAll(pgdata, 0o700))
	must(os.Symlink(t.TempDir(), filepath.Join(pgdata, "pg_wal")))
	accepted("one whose pg_wal is a symbolic link", "")
	if _, err := os.Lstat(filepath.Join(pgdata, "pg_wal")); err != nil {
		t.Errorf("the link to the WAL is gone: %v", err)
	}
	must(os.Chmod(pgdata, 0o755))
	accepted("a world-readable PostgreSQL directory with data", "revoking access")
	must(os.Chmod(pgdata, 0o700))
	if os.Geteuid() == 0 {
		must(os.Chown(dir, 12345, 12345))
		accepted("another user's writable data dir", "other users of this machine")
		must(os.Chown(pgdata, 12345, 12345))
		rejected("another user's PostgreSQL directory")
	}
	file := &Config{Options: withSetup(conf.Setup{DataDir: tempFile(t, "", 0o600)})}
	if err := file.makeDataDir(l); !errorMatches(err, "cannot create data dir: ") {
		t.Errorf("a file as data dir: %v", err)
	}
}

// A POSIX lock only excludes other processes, so the second keeper is a subprocess.
func TestLockDataDirExcludesOtherProcesses(t *testing.T) {
	if dir := os.Getenv("STOLON_TEST_LOCK"); dir != "" {
		_, err := lockDataDir(dir)
		t.Fatalf("second lock: %v", err)
	}
	dir := t.TempDir()
	lock, err := lockDataDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	second := func() string {
		cmd := exec.Command(os.Args[0], "-test.run=^TestLockDataDirExcludesOtherProcesses$")
		cmd.Env = append(os.Environ(), "STOLON_TEST_LOCK="+dir)
		out, _ := cmd.CombinedOutput()
		return string(out)
	}
	if out := second(); !strings.Contains(out, `second lock: cannot take exclusive lock on data dir "`+dir+`/lock"`) {
		t.Errorf("while locked: %s", out)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	if out := second(); !strings.Contains(out, "second lock: <nil>") {
		t.Errorf("after: %s", out)
	}
	if info, err := os.Stat(filepath.Join(dir, "lock")); err != nil || info.Mode() != 0o644 {
		t.Errorf("lock file: %v, %v", info, err)
	}
}

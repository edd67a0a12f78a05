package harness

import (
	_ "embed"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// archiveScript is the archive command of the documentation; internal/archtest compares them.
//
//go:embed testdata/archive-wal.sh
var archiveScript string

// An Archive is a directory in which a cluster archives its WAL, with one base backup.
type Archive struct {
	t   testing.TB
	dir string
}

// NewArchive returns an empty archive, which is removed when the test ends.
func NewArchive(t testing.TB) Archive {
	t.Helper()
	a := Archive{t: t, dir: t.TempDir()}
	err := errors.Join(os.Mkdir(a.Path("wal"), 0o700), os.WriteFile(a.Path("archive-wal"), []byte(archiveScript), 0o700))
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// Path returns the path of a file in the archive. The WAL is in the subdirectory "wal".
func (a Archive) Path(name string) string { return filepath.Join(a.dir, name) }

// ArchiveCommand returns the value of archive_command.
func (a Archive) ArchiveCommand() string {
	return "sh " + a.Path("archive-wal") + " %p " + a.Path("wal/%f")
}

// RestoreCommand returns the value of restore_command.
func (a Archive) RestoreCommand() string { return "cp " + a.Path("wal/%f") + " %p" }

// SetWritable makes archiving succeed or fail.
func (a Archive) SetWritable(writable bool) {
	a.t.Helper()
	mode := os.FileMode(0o500)
	if writable {
		mode = 0o700
	}
	if err := os.Chmod(a.Path("wal"), mode); err != nil {
		a.t.Fatal(err)
	}
}

// BackUp replaces the base backup, and returns the pitrConfig that restores it. The backup has no WAL.
func (a Archive) BackUp(k *Keeper) Spec {
	a.t.Helper()
	if err := os.RemoveAll(a.Path("base")); err != nil {
		a.t.Fatal(err)
	}
	a.Run(filepath.Join(PGBin(), "pg_basebackup"), "-X", "none", "-F", "tar", "-c", "fast",
		"-D", a.Path("base"), "-d", k.SQL().As(Replication, ReplicationPassword).ConnInfo())
	return Spec{
		"dataRestoreCommand":      "tar -C %d -xf " + a.Path("base/base.tar"),
		"archiveRecoverySettings": Spec{"restoreCommand": a.RestoreCommand()},
	}
}

// Run runs a backup tool with the superuser's password. It must succeed.
func (a Archive) Run(name string, args ...string) {
	a.t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Env = append(os.Environ(), "PGPASSWORD="+SuperuserPassword)
	if out, err := cmd.CombinedOutput(); err != nil {
		a.t.Fatalf("%s: %v\n%s", name, err, out)
	}
}

// Restore restores a backup with all archived WAL into a new cluster, which doesn't archive.
func Restore(t testing.TB, pitr Spec) Server {
	t.Helper()
	c := Start(t, Options{Keepers: 1, Spec: FastSpec(Spec{
		"initMode": "pitr", "pitrConfig": pitr, "pgParameters": Parameters(map[string]string{"archive_mode": "off"}),
	})})
	restored := c.Keepers[0].SQL()
	restored.AwaitQuery(queryTimeout, "select pg_is_in_recovery()", "false")
	return restored
}

// ReadyFiles returns how many files wait for the archiver of the keeper's instance.
func (k *Keeper) ReadyFiles() int {
	ready, _ := filepath.Glob(filepath.Join(k.PGDir(), "pg_wal", "archive_status", "*.ready")) // a valid pattern
	return len(ready)
}

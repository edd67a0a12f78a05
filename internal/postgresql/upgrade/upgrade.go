// Package upgrade changes the major version of a data directory with pg_upgrade.
//
// Start with Upgrader in upgrade.go, which moves the directories of the two versions. check.go finds what prevents an
// upgrade, notes.go says what the upgrade destroys, and analyze.go collects statistics afterwards.
package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/internal/external"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/pgcontrol"
	"stolon/internal/postgresql/proc"
)

const (
	// disabledControlFile is what pg_upgrade --link renames pg_control to, so that the old version can't start
	// (disable_old_cluster in pg_upgrade/controldata.c).
	disabledControlFile = layout.ControlFile + ".old"
	// upgradeWorkDir is a sibling of the data directory, with pg_upgrade's sockets, scripts and logs.
	upgradeWorkDir = "pg_upgrade"
	upgradeLogDir  = "pg_upgrade_output.d"
	// maxUpgradeLines limits the output of pg_upgrade in an error, which is published.
	maxUpgradeLines = 30
	// archiveLibraryMajor is the first version that has archive_library.
	archiveLibraryMajor = 15
	// extensionsScript is what pg_upgrade leaves in upgradeWorkDir if extensions have newer versions.
	extensionsScript = "update_extensions.sql"
)

// upgradeSessionOptions override what the owner of a database may have set for all of its sessions. With another role,
// pg_upgrade would fail after its check has passed, and vacuumdb would skip tables without an error.
const upgradeSessionOptions = "-c synchronous_commit=local -c statement_timeout=0 -c lock_timeout=0 -c role=none"

// Upgrader changes the major version of a data directory (protocol.md U3). It uses two siblings:
//
//	postgres.upgrade          the new version: empty after Check, complete after Run, in place after Install
//	postgres.before-upgrade   the old version, after Run or KeepOld
//
// Each method except Run can be repeated after an interruption. An interrupted Run must be followed by Undo. The
// methods exclude each other, except for Analyze.
type Upgrader struct {
	dir      *datadir.Reader
	layout   layout.Layout
	external external.Dirs
	tracker  *proc.Tracker
	programs *proc.Runner
	instance Instance

	mu sync.Mutex
}

// Instance has the operations of other packages that an Upgrader needs.
type Instance struct {
	// Databases and Facts are client.Client's Databases and UpgradeFacts.
	Databases func(context.Context) ([]string, error)
	Facts     func(ctx context.Context, from, to int) (postgresql.UpgradeFacts, error)
	// Validate is postmaster.Postmaster.ValidateParametersFor.
	Validate func(ctx context.Context, major int, parameters map[string]string) (map[string]conf.RejectedValue, error)
	// SetAside is provision.Provisioner.SetAside.
	SetAside func(ctx context.Context, note string) (name string, err error)
}

// New returns the Upgrader of the data directory o.DataDir. It does no I/O.
func New(o proc.Options, tracker *proc.Tracker, programs *proc.Runner, instance Instance) *Upgrader {
	return &Upgrader{
		dir:      datadir.NewReader(o, tracker, programs),
		layout:   layout.Layout{DataDir: o.DataDir},
		external: external.New(o, programs),
		tracker:  tracker,
		programs: programs,
		instance: instance,
	}
}

func absoluteSocketDir(file proc.PIDFile) string {
	if filepath.IsAbs(file.SocketDir) {
		return file.SocketDir
	}
	return fmt.Sprintf("/proc/%d/cwd/%s", file.PID, file.SocketDir)
}

// marker returns an environment variable for the programs of an upgrade. By that variable, terminate finds the programs
// that a killed keeper has left running.
func (u *Upgrader) marker() []string { return []string{"STOLON_UPGRADE=" + u.dir.Path()} }

// command returns a command of the new version that can log in to the local servers.
func (u *Upgrader) command(name string, o postgresql.UpgradeOptions) proc.Command {
	return proc.Command{
		Name: name, Major: o.To, Args: []string{"--username", o.Superuser},
		Secret: conf.PassfileLine("*", "*", o.Superuser, o.Password),
		Env:    append(u.marker(), "PGPASSFILE="+proc.SecretPath, "PGOPTIONS="+upgradeSessionOptions),
	}
}

func (u *Upgrader) pgUpgrade(ctx context.Context, o postgresql.UpgradeOptions, oldDir string, args ...string) error {
	l := u.layout
	workDir := l.Sibling(upgradeWorkDir)
	oldServer, oldErr := u.programs.For(layout.MajorOf(oldDir)).Path("postgres")
	newServer, newErr := u.programs.For(o.To).Path("postgres")
	opened, err := os.Open(workDir)
	if err := errors.Join(oldErr, newErr, err); err != nil {
		return err
	}
	defer opened.Close()
	socketDir := workDir
	if proc.CheckSocketDir(socketDir) != nil {
		socketDir = fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), opened.Fd())
	}

	c := u.command("pg_upgrade", o)
	c.Dir = workDir
	c.Args = append(c.Args, "--link", "--socketdir", socketDir, "--jobs", strconv.Itoa(runtime.GOMAXPROCS(0)),
		"--old-bindir", filepath.Dir(oldServer), "--old-datadir", oldDir,
		"--new-bindir", filepath.Dir(newServer), "--new-datadir", l.NewVersionDir(), "--new-options", "-c "+proc.NoHugePages)
	c.Args = append(c.Args, args...)
	var lines []string // the output after pg_upgrade's last successful step
	c.OnLine = func(line string) {
		if lines = append(lines, strings.ReplaceAll(line, l.NewVersionDir(), workDir)); strings.HasSuffix(line, " ok") {
			lines = nil
		}
	}
	if err := u.programs.Run(ctx, c); err != nil {
		_ = os.Rename(filepath.Join(l.NewVersionDir(), upgradeLogDir), filepath.Join(workDir, upgradeLogDir)) // if any
		if len(lines) == 0 {
			return err
		}
		output := strings.Join(lines[max(0, len(lines)-maxUpgradeLines):], " ")
		return errors.New("pg_upgrade: " + strings.Join(strings.Fields(output), " "))
	}
	return fileutil.RemoveFile(filepath.Join(workDir, "delete_old_cluster.sh"))
}

// Run runs pg_upgrade on the stopped data, after Check. It first moves the data away, so that the keeper doesn't take
// pg_upgrade's server for its instance. The notes say what pg_upgrade has left for the operator to do.
func (u *Upgrader) Run(ctx context.Context, o postgresql.UpgradeOptions) (notes []string, err error) {
	if err := u.KeepOld(ctx); err != nil {
		return nil, err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	l := u.layout

	// pg_upgrade starts the old server, which then writes WAL that the fallback standby doesn't have. That WAL must not
	// reach the archive. The old server must not confirm changes to a publisher either.
	options := "-c max_logical_replication_workers=0 -c archive_command="
	if layout.MajorOf(l.OldVersionDir()) >= archiveLibraryMajor {
		options += " -c archive_library="
	}
	if err := u.pgUpgrade(ctx, o, l.OldVersionDir(), "--old-options", options); err != nil {
		return nil, err
	}
	// pg_upgrade has flushed the new data, but not its renaming of the old pg_control.
	if err := atomicfile.Sync(filepath.Join(l.OldVersionDir(), "global")); err != nil {
		return nil, err
	}
	for _, pattern := range []string{
		layout.IdentConf, layout.OriginalIdent, layout.ScramMarker, "*.crt", "*.key", "*.crl", "*.pem",
	} {
		names, _ := fs.Glob(os.DirFS(l.OldVersionDir()), pattern) // the patterns are valid
		for _, name := range names {
			from, to := filepath.Join(l.OldVersionDir(), name), filepath.Join(l.NewVersionDir(), name)
			if err := fileutil.RemoveFile(to); err != nil {
				return nil, err
			}
			if err := os.Link(from, to); err != nil {
				return nil, err
			}
		}
	}

	if script := filepath.Join(l.Sibling(upgradeWorkDir), extensionsScript); fileutil.Exists(script) {
		notes = append(notes, "extensions have newer versions; to update them, run "+script+" with psql on the master")
	}
	return notes, atomicfile.Sync(l.NewVersionDir())
}

// Undo moves the old data back to the data directory after Run. Once Install has begun, only the new version is usable,
// so Undo then completes the installation instead.
func (u *Upgrader) Undo(ctx context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	old := layout.Layout{DataDir: u.layout.OldVersionDir()}
	if err := u.terminate(ctx); err != nil {
		return err
	}
	if err := fileutil.IgnoreNotExist(os.Rename(old.Path(disabledControlFile), old.Path(layout.ControlFile))); err != nil {
		return err
	}
	switch {
	case fileutil.Exists(old.Path(layout.ControlFile)):
		if err := atomicfile.Sync(old.Path("global")); err != nil {
			return err
		}
		return u.rename(old.DataDir, u.dir.Path())
	case fileutil.Exists(old.DataDir) && !fileutil.Exists(u.dir.Path()):
		return fileutil.IgnoreNotExist(u.rename(u.layout.NewVersionDir(), u.dir.Path()))
	}
	return nil
}

// Install renames the result of Run to the data directory. The old data shares its files with the new data and must
// never start again, so Install first removes the old pg_control.
func (u *Upgrader) Install(ctx context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	l := u.layout
	old := layout.Layout{DataDir: l.OldVersionDir()}
	disabled := old.Path(disabledControlFile)
	if err := fileutil.RemoveFile(disabled); err != nil {
		return err
	}
	if err := atomicfile.Sync(old.Path("global")); err != nil {
		return err
	}
	if fileutil.Exists(old.Path(layout.ControlFile)) {
		return fmt.Errorf("pg_upgrade has not upgraded %s", old.DataDir)
	}
	if fileutil.Exists(l.DataDir) && !fileutil.Exists(l.NewVersionDir()) {
		return nil
	}
	if layout.MajorOf(old.DataDir) < keepsLogicalStateMajor {
		if err := u.detachSubscriptions(ctx); err != nil {
			return err
		}
	}
	return u.rename(l.NewVersionDir(), l.DataDir)
}

// detachSubscriptions removes the slot names of the new version's subscriptions, so that they can't be enabled. They
// have lost their tables, and would confirm and discard every change. Their catalog is shared, whereas ALTER
// SUBSCRIPTION would need a server for each database.
func (u *Upgrader) detachSubscriptions(ctx context.Context) error {
	dir := u.layout.NewVersionDir()
	err := u.programs.Run(ctx, proc.Command{
		Name: "postgres", Major: layout.MajorOf(dir), Env: u.marker(),
		Args: []string{
			"--single", "-D", dir, "-c", "exit_on_error=on", "-c", "shared_preload_libraries=", "-c", proc.NoHugePages,
			"-c", "session_preload_libraries=", "-c", "default_transaction_read_only=off", "-c", "role=none", "template1",
		},
		Stdin: "update pg_catalog.pg_subscription set subslotname = null\n",
	})
	if err != nil {
		return fmt.Errorf("detach the subscriptions from their slots: %w", err)
	}
	return nil
}

// KeepOld renames the stopped data directory to postgres.before-upgrade, where no resync replaces it.
func (u *Upgrader) KeepOld(ctx context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !fileutil.Exists(u.dir.Path()) {
		return nil
	}
	if err := u.tracker.RequireStopped("keep the old version"); err != nil {
		return err
	}
	if err := u.tracker.TerminateOrphans(ctx); err != nil {
		return err
	}
	return u.rename(u.dir.Path(), u.layout.OldVersionDir())
}

// RevertToOld undoes KeepOld if the old data has the system identifier systemID; the present data is then set aside. It
// reports whether the data directory has that system identifier afterwards.
func (u *Upgrader) RevertToOld(ctx context.Context, systemID string) (restored bool, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if kept, err := pgcontrol.Read(u.layout.OldVersionDir()); err == nil &&
		kept.SystemID == systemID {
		if _, err := u.instance.SetAside(ctx, ""); err != nil {
			return false, err
		}
		if err := u.rename(u.layout.OldVersionDir(), u.dir.Path()); err != nil {
			return false, err
		}
	}
	status, err := u.dir.ReadFiles()
	if errors.Is(err, postgresql.ErrDamaged) {
		return false, nil
	}
	return status.SystemID == systemID, err
}

// RemovePrepared removes the data directory that Check has created, if there is one.
func (u *Upgrader) RemovePrepared(ctx context.Context) error {
	if !u.programs.HasSecond() {
		return nil // Check can't have run, so an operator has created any such directory
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.remove(ctx, u.layout.NewVersionDir())
}

// RemoveOld removes the data of the old version, if there is any.
func (u *Upgrader) RemoveOld(ctx context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.remove(ctx, u.layout.OldVersionDir())
}

// remove removes postgres.upgrade or postgres.before-upgrade. That directory shares its tablespaces with the data
// directory, so the tablespaces' subdirectories for its version are removed too, unless the data directory has the same
// version.
func (u *Upgrader) remove(ctx context.Context, dir string) error {
	if !fileutil.Exists(dir) && !fileutil.Exists(dir+layout.RemovedSuffix) {
		return nil
	}
	if err := u.terminate(ctx); err != nil {
		return err
	}
	if major := layout.MajorOf(dir); major != layout.MajorOf(u.dir.Path()) {
		own, _ := fs.Glob(os.DirFS(dir), fmt.Sprintf("pg_tblspc/*/PG_%d_*", major)) // the pattern is valid
		for _, name := range own {
			if err := fileutil.RemoveAll(ctx, filepath.Join(dir, name)); err != nil {
				return err
			}
		}
	}
	return u.external.RemoveDataDir(ctx, dir)
}

// terminate terminates the processes that an interrupted pg_upgrade has left running.
func (u *Upgrader) terminate(ctx context.Context) error {
	l := u.layout
	if err := proc.WithEnv(u.marker()[0]).Terminate(ctx); err != nil {
		return err
	}
	if err := proc.ServerIn(l.OldVersionDir()).Terminate(ctx); err != nil {
		return err
	}
	return proc.ServerIn(l.NewVersionDir()).Terminate(ctx)
}

// rename renames a sibling durably. It never replaces a directory.
func (u *Upgrader) rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return atomicfile.Sync(u.layout.Parent())
}

package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"stolon/internal/atomicfile"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/proc"
)

const (
	// disabledControlFile is what pg_upgrade --link renames pg_control to, so that the old version can't start.
	disabledControlFile = controlFile + ".old"
	// upgradeWorkDir is a sibling of the data directory, with pg_upgrade's sockets, scripts and logs.
	upgradeWorkDir = "pg_upgrade"
	upgradeLogDir  = "pg_upgrade_output.d"
	// maxUpgradeLines limits the output of pg_upgrade in an error, which is published.
	maxUpgradeLines = 30
	// masterSpaceDivisor gives the part of the data's size that pg_upgrade --link may need, for the new catalogs.
	masterSpaceDivisor = 20
	// archiveLibraryMajor is the first version that has archive_library.
	archiveLibraryMajor = 15
	// keepsStatisticsMajor is the first version whose pg_upgrade keeps most statistics.
	keepsStatisticsMajor = 18
	// checksumsByDefaultMajor is the first version whose initdb has --no-data-checksums.
	checksumsByDefaultMajor = 18
	// extensionsScript is what pg_upgrade leaves in upgradeWorkDir if extensions have newer versions.
	extensionsScript = "update_extensions.sql"
	// maxAnalyzeErrors limits the errors of Analyze, which are published.
	maxAnalyzeErrors = 10
)

// upgradeSessionOptions override what the owner of a database may have set for all of its sessions. With another role,
// pg_upgrade would fail after its check has passed, and vacuumdb would skip tables without an error.
const upgradeSessionOptions = "-c synchronous_commit=local -c statement_timeout=0 -c lock_timeout=0 -c role=none"

// schemaParameters are the user's parameters on which the restore of a schema may depend, apart from those of
// extensions. Others, such as shared_buffers or statement_timeout, could only harm pg_upgrade.
var schemaParameters = strings.Fields(`shared_preload_libraries dynamic_library_path extension_control_path wal_level
	max_locks_per_transaction max_prepared_transactions max_replication_slots max_worker_processes
	dynamic_shared_memory_type`)

// Upgrader changes the major version of a data directory (protocol.md U3). It uses two siblings:
//
//	postgres.upgrade          the new version: empty after Check, complete after Run, in place after Install
//	postgres.before-upgrade   the old version, after Run or KeepOld
//
// Each method can be repeated after an interruption, except Run, which only Undo may follow then. They wait for each
// other, except for Analyze.
type Upgrader struct {
	Dir *Dir
	// Databases and Facts are client.Client's Databases and UpgradeFacts, and Validate is
	// postmaster.Postmaster.ValidateParametersFor.
	Databases func(context.Context) ([]string, error)
	Facts     func(ctx context.Context, from, to int) (postgresql.UpgradeFacts, error)
	Validate  func(ctx context.Context, major int, parameters map[string]string) (map[string]conf.Refusal, error)

	mu sync.Mutex
}

// Check returns everything that prevents the upgrade on this host, and notes on what it destroys there. No finding
// ends the check unless the remaining ones depend on it. Check doesn't change the data, which is in use.
func (u *Upgrader) Check(ctx context.Context, o postgresql.UpgradeOptions) (notes []string, findings []error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	d := u.Dir
	findings = []error{requireMovable(d.Path()), u.checkSpace(ctx, o)}
	if exists(d.layout.oldVersionDir()) {
		findings = append(findings, fmt.Errorf("%s is left from an earlier upgrade; remove it", d.layout.oldVersionDir()))
	}

	installed := d.programs.Has(o.To)
	if installed {
		var rejections []error
		o.Parameters, rejections = u.checkParameters(ctx, o)
		findings = append(findings, rejections...)
	} else {
		findings = append(findings, fmt.Errorf("it lacks PostgreSQL %d; install that, and restart the keeper with "+
			"--pg-upgrade-bin-path", o.To))
	}
	if !exists(d.Path()) && !o.Master {
		return nil, findings // a spare keeper
	}

	facts, err := u.Facts(ctx, o.From, o.To)
	if err != nil {
		return nil, append(findings, fmt.Errorf("its PostgreSQL must be running, and can't be queried: %w", err))
	}
	accepted := false
	if installed {
		var more []error
		accepted, more = u.checkNewVersion(ctx, o, facts)
		findings = append(findings, more...)
	}
	if !accepted { // pg_upgrade has the last word, but names only the first obstacle that it finds
		for _, obstacle := range facts.Obstacles {
			findings = append(findings, errors.New(obstacle))
		}
	}
	return upgradeNotes(o, facts), findings
}

// checkParameters returns the parameters that the new version accepts, and an error for each of the others.
func (u *Upgrader) checkParameters(ctx context.Context, o postgresql.UpgradeOptions) (map[string]string, []error) {
	rejected, err := u.Validate(ctx, o.To, o.Parameters)
	accepted, findings := maps.Clone(o.Parameters), []error{err}
	for _, name := range slices.Sorted(maps.Keys(rejected)) {
		delete(accepted, name)
		findings = append(findings, fmt.Errorf("PostgreSQL %d rejects pgParameters: %s; change that, or use --set",
			o.To, rejected[name].Reason))
	}
	return accepted, findings
}

// checkNewVersion creates the data directory of the new version, and checks the libraries with it. On the master it
// then reports whether pg_upgrade --check accepts the data.
func (u *Upgrader) checkNewVersion(
	ctx context.Context, o postgresql.UpgradeOptions, facts postgresql.UpgradeFacts,
) (accepted bool, findings []error) {
	if err := u.prepare(ctx, o, facts); err != nil {
		return false, []error{err}
	}
	preloadable, findings := u.checkLibraries(ctx, o, facts.Libraries)
	if !o.Master {
		return false, findings
	}

	parameters := maps.Clone(o.Parameters)
	maps.DeleteFunc(parameters, func(name, _ string) bool {
		return !slices.Contains(schemaParameters, name) && !strings.Contains(name, ".")
	})
	parameters["shared_preload_libraries"] = preloadable
	err := writeFile(filepath.Join(u.Dir.layout.newVersionDir(), mainConf), conf.File(conf.Config{Parameters: parameters}))
	if err == nil {
		err = u.checkRunning(ctx, o)
	}
	return err == nil, append(findings, err)
}

// checkLibraries makes the new version load each library that the parameters or the functions name. It returns the
// part of shared_preload_libraries that can be loaded.
func (u *Upgrader) checkLibraries(
	ctx context.Context, o postgresql.UpgradeOptions, ofFunctions []string,
) (preloadable string, findings []error) {
	loads := func(library, shared, session string) bool {
		err := u.Dir.programs.Run(ctx, proc.Command{Name: "postgres", Major: o.To, Args: []string{
			"--single", "-D", u.Dir.layout.newVersionDir(), "-c", "log_line_prefix=", "-c", "log_checkpoints=off",
			"-c", "shared_preload_libraries=" + shared, "-c", "session_preload_libraries=" + session, "template1",
		}})
		if err != nil {
			findings = append(findings, fmt.Errorf("install %s for PostgreSQL %d: %w", library, o.To, err))
		}
		return err == nil
	}

	for _, library := range splitLibraries(o.Parameters["shared_preload_libraries"]) {
		// A library may depend on those before it.
		if list := strings.TrimPrefix(preloadable+","+library, ","); loads(library, list, "") {
			preloadable = list
		}
	}
	for _, library := range append(splitLibraries(o.Parameters["session_preload_libraries"]), ofFunctions...) {
		loads(library, preloadable, library)
	}
	return preloadable, findings
}

func splitLibraries(list string) (libraries []string) {
	for library := range strings.SplitSeq(list, ",") {
		if library = strings.TrimSpace(library); library != "" {
			libraries = append(libraries, library)
		}
	}
	return libraries
}

// checkRunning runs pg_upgrade --check, which finds the running server by postmaster.pid. It would take a relative
// socket directory for a host name, so it gets links to the data, and a postmaster.pid of its own.
func (u *Upgrader) checkRunning(ctx context.Context, o postgresql.UpgradeOptions) error {
	l := u.Dir.layout
	workDir := l.sibling(upgradeWorkDir)
	links := filepath.Join(workDir, "links")
	err := errors.Join(os.RemoveAll(workDir), os.MkdirAll(links, 0o700))
	defer func() { _ = os.RemoveAll(links) }()
	for _, name := range requiredEntries {
		if name != controlFile {
			err = errors.Join(err, os.Symlink(l.path(name), filepath.Join(links, name)))
		}
	}

	file, readErr := proc.ReadPIDFile(l.dataDir)
	text := fmt.Sprintf("%d\n%s\n0\n%s\n%s\n", file.PID, l.dataDir, file.Port, absoluteSocketDir(file))
	if err := errors.Join(err, readErr, writeFile(filepath.Join(links, proc.PIDFileName), text)); err != nil {
		return err
	}
	// It takes a server for running if it can't start another. The invalid option makes sure that it never can.
	return u.pgUpgrade(ctx, o, links, "--check", "--old-options", "-c port=invalid")
}

func absoluteSocketDir(file proc.PIDFile) string {
	if filepath.IsAbs(file.SocketDir) {
		return file.SocketDir
	}
	return fmt.Sprintf("/proc/%d/cwd/%s", file.PID, file.SocketDir)
}

// checkSpace returns an error unless a base backup fits beside a standby's data, or new catalogs beside the master's.
func (u *Upgrader) checkSpace(ctx context.Context, o postgresql.UpgradeOptions) error {
	linked, err := linkedDirs(u.Dir.Path())
	if err != nil {
		return err
	}
	for _, path := range append(linked, u.Dir.layout.parent()) {
		s, err := u.Dir.spaceAt(ctx, path, nil)
		if o.Master {
			s.Current /= masterSpaceDivisor
		}
		if err != nil {
			return err
		}
		if s.Current > s.Free {
			return fmt.Errorf("%s has %d MiB free, and the upgrade needs %d MiB; enlarge it", s.Path, s.Free>>20, s.Current>>20)
		}
	}
	return nil
}

// prepare creates an empty data directory of the new version.
func (u *Upgrader) prepare(ctx context.Context, o postgresql.UpgradeOptions, facts postgresql.UpgradeFacts) error {
	l := u.Dir.layout
	if err := u.remove(ctx, l.newVersionDir()); err != nil {
		return err
	}

	c := proc.Command{Name: "initdb", Major: o.To, Env: u.marker(), Args: []string{
		"-D", l.newVersionDir(), "-U", o.Superuser, "--auth=trust", "--no-sync", "--encoding", facts.Encoding,
		"--lc-collate", facts.Collate, "--lc-ctype", facts.CType, "--wal-segsize", strconv.Itoa(facts.SegmentMiB),
	}}
	if facts.Checksums {
		c.Args = append(c.Args, "--data-checksums")
	} else if o.To >= checksumsByDefaultMajor {
		c.Args = append(c.Args, "--no-data-checksums")
	}
	return u.Dir.runInitdb(ctx, c)
}

// marker returns the environment by which terminate finds the programs that an earlier keeper has left.
func (u *Upgrader) marker() []string { return []string{"STOLON_UPGRADE=" + u.Dir.Path()} }

// command returns a command of the new version that can log in to the local servers.
func (u *Upgrader) command(name string, o postgresql.UpgradeOptions) proc.Command {
	return proc.Command{
		Name: name, Major: o.To, Args: []string{"--username", o.Superuser},
		Secret: conf.PassfileLine("*", "*", o.Superuser, o.Password),
		Env:    append(u.marker(), "PGPASSFILE="+proc.SecretPath, "PGOPTIONS="+upgradeSessionOptions),
	}
}

func (u *Upgrader) pgUpgrade(ctx context.Context, o postgresql.UpgradeOptions, oldDir string, args ...string) error {
	l := u.Dir.layout
	workDir := l.sibling(upgradeWorkDir)
	oldServer, oldErr := u.Dir.programs.For(majorOf(oldDir)).Path("postgres")
	newServer, newErr := u.Dir.programs.For(o.To).Path("postgres")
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
		"--new-bindir", filepath.Dir(newServer), "--new-datadir", l.newVersionDir())
	c.Args = append(c.Args, args...)
	var lines []string // since the last step that has succeeded
	c.OnLine = func(line string) {
		if lines = append(lines, strings.ReplaceAll(line, l.newVersionDir(), workDir)); strings.HasSuffix(line, " ok") {
			lines = nil
		}
	}
	if err := u.Dir.programs.Run(ctx, c); err != nil {
		_ = os.Rename(filepath.Join(l.newVersionDir(), upgradeLogDir), filepath.Join(workDir, upgradeLogDir)) // if any
		if len(lines) == 0 {
			return err
		}
		output := strings.Join(lines[max(0, len(lines)-maxUpgradeLines):], " ")
		return errors.New("pg_upgrade: " + strings.Join(strings.Fields(output), " "))
	}
	return removeFile(filepath.Join(workDir, "delete_old_cluster.sh"))
}

// Run runs pg_upgrade on the stopped data, after Check. It first moves the data away, so that the keeper doesn't take
// pg_upgrade's server for its instance. The notes say what pg_upgrade has left for the operator to do.
func (u *Upgrader) Run(ctx context.Context, o postgresql.UpgradeOptions) (notes []string, err error) {
	if err := u.KeepOld(ctx); err != nil {
		return nil, err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	l := u.Dir.layout

	// What the old server writes now is beyond the fallback's WAL, and must not reach the archive. Nor may it
	// confirm changes to a publisher.
	options := "-c max_logical_replication_workers=0 -c archive_command="
	if majorOf(l.oldVersionDir()) >= archiveLibraryMajor {
		options += " -c archive_library="
	}
	if err := u.pgUpgrade(ctx, o, l.oldVersionDir(), "--old-options", options); err != nil {
		return nil, err
	}
	for _, pattern := range []string{identConf, originalIdent, scramMarker, "*.crt", "*.key", "*.crl", "*.pem"} {
		names, _ := fs.Glob(os.DirFS(l.oldVersionDir()), pattern) // the patterns are valid
		for _, name := range names {
			from, to := filepath.Join(l.oldVersionDir(), name), filepath.Join(l.newVersionDir(), name)
			if err := errors.Join(removeFile(to), os.Link(from, to)); err != nil {
				return nil, err
			}
		}
	}

	if script := filepath.Join(l.sibling(upgradeWorkDir), extensionsScript); exists(script) {
		notes = append(notes, "extensions have newer versions; to update them, run "+script+" with psql on the master")
	}
	return notes, atomicfile.SyncDir(l.newVersionDir())
}

// Undo returns the data to its place after Run. Once Install has begun, only the new version is usable, so it completes
// that instead.
func (u *Upgrader) Undo(ctx context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	old := layout{dataDir: u.Dir.layout.oldVersionDir()}
	if err := u.terminate(ctx); err != nil {
		return err
	}
	if err := ignoreNotExist(os.Rename(old.path(disabledControlFile), old.path(controlFile))); err != nil {
		return err
	}
	switch {
	case exists(old.path(controlFile)):
		return errors.Join(atomicfile.SyncDir(old.path("global")), u.rename(old.dataDir, u.Dir.Path()))
	case exists(old.dataDir) && !exists(u.Dir.Path()):
		return ignoreNotExist(u.rename(u.Dir.layout.newVersionDir(), u.Dir.Path()))
	}
	return nil
}

// Install puts the result of Run in place. The old data shares its files with that, so it first loses its pg_control.
func (u *Upgrader) Install(context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	l := u.Dir.layout
	old := layout{dataDir: l.oldVersionDir()}
	if err := errors.Join(removeFile(old.path(disabledControlFile)), atomicfile.SyncDir(old.path("global"))); err != nil {
		return err
	}
	if exists(old.path(controlFile)) {
		return fmt.Errorf("pg_upgrade has not upgraded %s", old.dataDir)
	}
	if exists(l.dataDir) && !exists(l.newVersionDir()) {
		return nil
	}
	return u.rename(l.newVersionDir(), l.dataDir)
}

// KeepOld moves the stopped data to where nothing replaces it.
func (u *Upgrader) KeepOld(ctx context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	d := u.Dir
	if !exists(d.Path()) {
		return nil
	}
	if err := d.requireStopped("keep the old version"); err != nil {
		return err
	}
	if err := d.tracker.TerminateOrphans(ctx); err != nil {
		return err
	}
	return u.rename(d.Path(), d.layout.oldVersionDir())
}

// RestoreOld undoes KeepOld, and sets the present data aside. It reports whether the data has the system identifier.
func (u *Upgrader) RestoreOld(ctx context.Context, systemID string) (restored bool, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	d := u.Dir
	if kept, err := readControl(filepath.Join(d.layout.oldVersionDir(), controlFile)); err == nil &&
		kept.systemID == systemID {
		if _, err := d.SetAside(ctx, ""); err != nil {
			return false, err
		}
		if err := u.rename(d.layout.oldVersionDir(), d.Path()); err != nil {
			return false, err
		}
	}
	status, err := d.ReadFiles()
	if errors.Is(err, errDamaged) {
		return false, nil
	}
	return status.SystemID == systemID, err
}

// Analyze collects the statistics that pg_upgrade has not kept, and returns an error for each database in which that
// fails. It waits while the instance is down.
func (u *Upgrader) Analyze(ctx context.Context, o postgresql.UpgradeOptions) (failures []error) {
	// This gives all databases rough statistics first, but it ends at the first error.
	if u.analyze(ctx, o, "--all") == nil {
		return nil
	}

	escape := strings.NewReplacer(`\`, `\\`, `'`, `\'`)
	for _, database := range u.awaitDatabases(ctx) {
		if err := u.analyze(ctx, o, "--dbname=dbname='"+escape.Replace(database)+"'"); err != nil {
			failures = append(failures, fmt.Errorf("database %q: %w", database, err))
			u.awaitDatabases(ctx) // the server may have crashed
		}
	}
	if more := len(failures) - maxAnalyzeErrors; more > 0 {
		return append(failures[:maxAnalyzeErrors], fmt.Errorf("%d more databases", more))
	}
	return failures
}

// awaitDatabases lists the databases as soon as the instance answers. It returns nil if ctx ends before.
func (u *Upgrader) awaitDatabases(ctx context.Context) []string {
	for ok := true; ok; ok = mono.Sleep(ctx, time.Second) {
		if databases, err := u.Databases(ctx); err == nil {
			return databases
		}
	}
	return nil
}

// analyze runs vacuumdb with an option that selects the databases.
func (u *Upgrader) analyze(ctx context.Context, o postgresql.UpgradeOptions, databases string) error {
	file, err := proc.ReadPIDFile(u.Dir.Path())
	if err != nil {
		return err
	}
	c := u.command("vacuumdb", o)
	c.Args = append(c.Args, databases, "--analyze-in-stages", "--quiet", "--no-password",
		"--host", absoluteSocketDir(file), "--port", file.Port)
	if o.To >= keepsStatisticsMajor {
		c.Args = append(c.Args, "--missing-stats-only")
	}
	return u.Dir.programs.Run(ctx, c)
}

// RemovePrepared removes the data directory that Check has created, if there is one.
func (u *Upgrader) RemovePrepared(ctx context.Context) error {
	if !u.Dir.programs.HasSecond() {
		return nil // a directory of that name is an operator's
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.remove(ctx, u.Dir.layout.newVersionDir())
}

// RemoveOld removes the data of the old version, if there is any.
func (u *Upgrader) RemoveOld(ctx context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.remove(ctx, u.Dir.layout.oldVersionDir())
}

// remove removes one of the two siblings. It shares its tablespaces with the data directory, so their subdirectories
// for its version are removed too, unless the data has that version.
func (u *Upgrader) remove(ctx context.Context, dir string) error {
	if !exists(dir) && !exists(dir+removedSuffix) {
		return nil
	}
	if err := u.terminate(ctx); err != nil {
		return err
	}
	if major := majorOf(dir); major != majorOf(u.Dir.Path()) {
		own, _ := fs.Glob(os.DirFS(dir), fmt.Sprintf("pg_tblspc/*/PG_%d_*", major)) // the pattern is valid
		for _, name := range own {
			if err := removeAll(ctx, filepath.Join(dir, name)); err != nil {
				return err
			}
		}
	}
	return u.Dir.external.removeDataDir(ctx, dir)
}

// terminate ends what an interrupted pg_upgrade has left running.
func (u *Upgrader) terminate(ctx context.Context) error {
	l := u.Dir.layout
	return errors.Join(proc.WithEnv(u.marker()[0]).Terminate(ctx),
		proc.ServerIn(l.oldVersionDir()).Terminate(ctx), proc.ServerIn(l.newVersionDir()).Terminate(ctx))
}

// rename renames a sibling durably. It never replaces a directory.
func (u *Upgrader) rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return atomicfile.SyncDir(u.Dir.layout.parent())
}

// majorOf returns the major version of a data directory, or 0 if it is unknown.
func majorOf(dataDir string) int {
	text, _ := readOptional(filepath.Join(dataDir, "PG_VERSION"))
	major, _, _ := conf.ParseVersion(text)
	return major
}

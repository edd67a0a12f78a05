// Package external manages the directories that belong to a data directory but lie outside of it: its WAL below
// proc.Options.WALDir, and its tablespaces.
//
// Start with Dirs. external.go places the directories of a base backup, wal.go places the WAL after initdb or a
// restore, and sync.go and remove.go flush and remove a data directory together with its external directories.
// owner.go records to which instance a tablespace belongs.
package external

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/proc"
)

// managedPrefix, followed by a number, is the name of an external directory that stolon has created.
const managedPrefix = "stolon_"

// Dirs manages the external directories of an instance.
//
// The current data directory, a base backup in progress and old data that was set aside exist side by
// side, so each needs external directories of its own.
type Dirs struct {
	layout    layout.Layout
	walParent string // Options.WALDir
	programs  *proc.Runner
	log       *zap.Logger
}

// New returns the external directories of the data directory o.DataDir. It does no I/O.
func New(o proc.Options, programs *proc.Runner) Dirs {
	o = o.WithDefaults()
	return Dirs{layout: layout.Layout{DataDir: o.DataDir}, walParent: o.WALDir, programs: programs, log: o.Log}
}

// isManaged reports whether dir has the name of a directory that stolon creates.
func isManaged(dir string) bool {
	number, ok := strings.CutPrefix(filepath.Base(dir), managedPrefix)
	return ok && number != "" && strings.Trim(number, "0123456789") == ""
}

// createManagedDir creates a new directory below parent.
func createManagedDir(parent string) (string, error) {
	for n := 1; ; n++ {
		dir := filepath.Join(parent, managedPrefix+strconv.Itoa(n))
		err := os.Mkdir(dir, 0o700)
		if err == nil {
			return dir, fileutil.SyncParents(dir)
		}
		if !errors.Is(err, fs.ErrExist) {
			return dir, err
		}
	}
}

// PrepareBackup creates the external directories for a base backup of a source with these tablespaces, and returns the
// corresponding arguments of pg_basebackup. The directories are recorded in a list, because no data directory links to
// them until the backup is complete.
func (e Dirs) PrepareBackup(ctx context.Context, tablespaces []string) (args []string, err error) {
	if err := e.removeListed(ctx); err != nil {
		return nil, err
	}
	dirs, args, err := e.createForBackup(tablespaces)
	if len(dirs) == 0 {
		return nil, err
	}
	return args, errors.Join(err, fileutil.WriteDurably(e.layout.ExternalList(), strings.Join(dirs, "\n")))
}

// createForBackup creates the directories for PrepareBackup. Even after an error, dirs lists the directories that have
// been chosen so far.
func (e Dirs) createForBackup(tablespaces []string) (dirs, args []string, err error) {
	if e.walParent != "" {
		dir, err := createManagedDir(e.walParent)
		if err != nil {
			return nil, nil, err
		}
		dirs = append(dirs, dir)
		args = append(args, "--waldir", dir)
	}

	escape := strings.NewReplacer("=", `\=`).Replace
	for _, location := range tablespaces {
		dir, err := placeTablespace(location, tablespaces)
		if err != nil {
			return dirs, nil, err
		}
		dirs = append(dirs, dir)
		if dir != location {
			args = append(args, "--tablespace-mapping", escape(location)+"="+escape(dir))
		}
	}
	return dirs, args, nil
}

// placeTablespace returns the local directory for the source's tablespace at location: the path that
// the user chose if that is missing or empty, and otherwise a new directory below it. all lists all
// of the source's tablespaces.
func placeTablespace(location string, all []string) (string, error) {
	if isManaged(location) {
		parent := filepath.Dir(location)
		isSibling := func(other string) bool { return other != location && filepath.Dir(other) == parent }
		if slices.ContainsFunc(all, isSibling) { // several tablespaces can't share the parent
			if err := os.MkdirAll(parent, 0o700); err != nil {
				return "", err
			}
			return createManagedDir(parent)
		}
		location = parent
	}

	if fileutil.RequireEmpty(location) == nil {
		return location, nil
	}
	return createManagedDir(location)
}

// LinkedDirs lists the external directories to which a data directory has symbolic links.
func LinkedDirs(dataDir string) ([]string, error) {
	links := []string{filepath.Join(dataDir, "pg_wal")}
	tablespaces, err := os.ReadDir(filepath.Join(dataDir, "pg_tblspc"))
	if fileutil.IgnoreNotExist(err) != nil {
		return nil, err
	}
	for _, entry := range tablespaces {
		links = append(links, filepath.Join(dataDir, "pg_tblspc", entry.Name()))
	}

	var dirs []string
	for _, link := range links {
		target, err := os.Readlink(link)
		if isNoLink := errors.Is(err, unix.EINVAL); !isNoLink && fileutil.IgnoreNotExist(err) != nil {
			return nil, err
		}
		if filepath.IsAbs(target) {
			dirs = append(dirs, target)
		}
	}
	return dirs, nil
}

// CheckRewind fails if pg_rewind would damage a tablespace (protocol.md K34):
//   - It removes whatever the source lacks from a tablespace's location (decide_file_action in pg_rewind/filemap.c).
//     On a shared file system, that includes the directory that placeTablespace has created for another instance.
//   - It writes to the files of a tablespace that another instance has claimed.
//   - It keeps the zeros with which recovery fills the files of an emptied location. That is undetectable afterwards.
func (e Dirs) CheckRewind() error {
	glob := func(pattern string) []string {
		paths, _ := fs.Glob(os.DirFS(e.layout.DataDir), pattern) // only a malformed pattern is an error
		return paths
	}
	for _, location := range glob("pg_tblspc/[0-9]*") {
		for _, path := range glob(location + "/*") {
			if isManaged(path) {
				return fmt.Errorf("pg_rewind would remove %s, which may belong to another instance", path)
			}
		}
		if owner, err := e.markedOwner(e.layout.Path(location)); err != nil {
			return err
		} else if owner != "" {
			return fmt.Errorf("the tablespace %s belongs to the instance in %s", location, owner)
		}
		if len(glob(fmt.Sprintf("%s/PG_%d_*", location, layout.MajorOf(e.layout.DataDir)))) == 0 {
			return fmt.Errorf("the files of the tablespace %s are missing or unreadable", location)
		}
	}
	return nil
}

// mappedTablespaces returns the locations in the tablespace_map of a backup in tar format (read_tablespace_map in
// xlogrecovery.c). PostgreSQL creates the links to them when it starts.
func mappedTablespaces(dataDir string) ([]string, error) {
	text, err := fileutil.ReadOptional(filepath.Join(dataDir, "tablespace_map"))
	var dirs []string
	for line := range strings.Lines(text) {
		if _, path, ok := strings.Cut(strings.TrimSuffix(line, "\n"), " "); ok {
			dirs = append(dirs, strings.ReplaceAll(path, `\\`, `\`))
		}
	}
	return dirs, err
}

// CheckNotShared returns an error if another instance uses one of the data's external
// directories. Data that was restored or copied by hand may have the links of its original.
// PostgreSQL would not notice, and would write into the other server's tablespaces.
func (e Dirs) CheckNotShared() error {
	linked, err := LinkedDirs(e.layout.DataDir)
	mapped, mapErr := mappedTablespaces(e.layout.DataDir)
	if err := errors.Join(err, mapErr); err != nil {
		return err
	}

	for _, dir := range append(linked, mapped...) {
		other, err := e.OtherUser(dir)
		if err != nil {
			return err
		}
		if other != "" {
			return fmt.Errorf("the data has a tablespace or its WAL in %s, which another PostgreSQL uses, "+
				"with data directory %s: the restore command must put them elsewhere, "+
				"and change pg_tblspc, tablespace_map or pg_wal; if that data is gone for good, remove %s* there",
				dir, other, markerPrefix)
		}
	}
	return nil
}

// OtherUser returns the data directory of another instance that has a tablespace or its WAL in dir, or "" if none is
// known.
func (e Dirs) OtherUser(dir string) (dataDir string, err error) {
	if owner, err := e.markedOwner(dir); owner != "" || err != nil {
		return owner, err
	}
	return e.runningUser(dir)
}

// runningUser is OtherUser for the servers that run on this machine, which need not have a keeper.
func (e Dirs) runningUser(dir string) (dataDir string, err error) {
	servers, err := proc.OtherServers(e.layout.DataDir)
	for _, server := range servers {
		theirs, err := LinkedDirs(server.DataDir) // fails if the process has just exited
		if err != nil || !slices.ContainsFunc(theirs, func(path string) bool { return server.Resolves(path, dir) }) {
			continue
		}
		// The instance's own postmaster is listed too if it had not entered the data directory yet.
		if !server.RunsIn(e.layout.DataDir) {
			return os.Readlink(server.DataDir)
		}
	}
	return "", err
}

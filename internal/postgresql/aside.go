package postgresql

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

	"stolon/internal/atomicfile"

	"golang.org/x/sys/unix"
)

// Data that is replaced is set aside: "postgres" becomes "postgres.aside", the
// next one "postgres.aside.2", and so on. None ever takes another's place, and
// each has a note of what it holds with it, so that the caller can judge it
// later by itself.

// Aside is a data directory that was set aside.
type Aside struct {
	Name string // of the directory, beside the data directory
	Note string // as given to SetAside or BaseBackup; "" for none
}

const (
	// asideNote and copyNote are files in the data directories that they are
	// about, so that a rename moves both at once.
	asideNote = "stolon-aside.json"
	copyNote  = "stolon-copy"
)

// SetAside moves the data directory aside with a note of what it holds, and
// returns its new name: "" when there was nothing to keep. What an initdb or a
// restore that was interrupted has left is removed.
func (i *Instance) SetAside(ctx context.Context, note string) (name string, err error) {
	if err := i.stopped("set aside"); err != nil {
		return "", err
	}
	if !exists(i.o.DataDir) {
		return "", i.endRemoval(ctx, i.o.DataDir+removedSuffix) // of a restore that was ended
	}
	if err := endOrphans(ctx, i.o.DataDir); err != nil {
		return "", err
	}
	empty := i.checkAbsent() == nil
	if err := movable(i.o.DataDir); err != nil {
		if empty {
			return "", nil // nothing is in its way
		}
		return "", err
	}
	if empty || i.isIncomplete() {
		return "", errors.Join(i.remove(ctx, i.o.DataDir), removeFile(i.incompleteFile()))
	}
	names, err := i.asidesByNumber()
	if err != nil {
		return "", err
	}
	name = filepath.Base(i.o.DataDir) + asideSuffix
	if len(names) > 0 {
		name += "." + strconv.Itoa(i.asideNumber(names[len(names)-1])+1)
	}
	if err := atomicfile.Replace(i.o.DataDir, asideNote, note); err != nil {
		return "", err
	}
	if err := os.Rename(i.o.DataDir, i.beside(name)); err != nil {
		return "", err
	}
	return name, atomicfile.SyncDir(filepath.Dir(i.o.DataDir))
}

// Asides returns the directories that were set aside, oldest first.
func (i *Instance) Asides(ctx context.Context) ([]Aside, error) {
	names, err := i.asidesByNumber()
	if err != nil {
		return nil, err
	}
	var out []Aside
	for _, name := range names {
		note, err := os.ReadFile(filepath.Join(i.beside(name), asideNote))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		out = append(out, Aside{Name: name, Note: string(note)})
	}
	return out, ctx.Err()
}

// DropAside removes one directory that was set aside.
func (i *Instance) DropAside(ctx context.Context, name string) error {
	if i.asideNumber(name) == 0 {
		return errors.New(name + " is no directory that was set aside")
	}
	return i.remove(ctx, i.beside(name))
}

const asideSuffix = ".aside"

// asidesByNumber returns the names of the directories that were set aside, by their
// numbers.
func (i *Instance) asidesByNumber() ([]string, error) {
	entries, err := os.ReadDir(filepath.Dir(i.o.DataDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if i.asideNumber(e.Name()) > 0 {
			names = append(names, e.Name())
		}
	}
	slices.SortFunc(names, func(a, b string) int { return i.asideNumber(a) - i.asideNumber(b) })
	return names, nil
}

// asideNumber returns the number of a directory that was set aside, 0 for any other
// name.
func (i *Instance) asideNumber(name string) int {
	rest, ok := strings.CutPrefix(name, filepath.Base(i.o.DataDir)+asideSuffix)
	if ok && rest == "" {
		return 1
	}
	number, dotted := strings.CutPrefix(rest, ".")
	if n, err := strconv.Atoi(number); ok && dotted && err == nil && n > 1 && strconv.Itoa(n) == number {
		return n
	}
	return 0
}

// beside returns the path of a file or directory beside the data directory.
func (i *Instance) beside(name string) string { return filepath.Join(filepath.Dir(i.o.DataDir), name) }

// incompleteFile returns the path of the file that identifies the data directory that an
// initdb or a restore is filling. What an interrupted one has left is no data.
func (i *Instance) incompleteFile() string { return i.o.DataDir + ".unfinished" }

// markIncomplete makes the data directory, unless it exists, and records that it is
// about to be filled.
func (i *Instance) markIncomplete() error {
	if err := os.Mkdir(i.o.DataDir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	id, err := identityOf(i.o.DataDir)
	if err != nil {
		return err
	}
	return atomicfile.Replace(filepath.Dir(i.o.DataDir), filepath.Base(i.incompleteFile()), id)
}

// markComplete records that the data directory is complete.
func (i *Instance) markComplete() error {
	if !exists(i.incompleteFile()) {
		return nil
	}
	return errors.Join(removeFile(i.incompleteFile()), atomicfile.SyncDir(filepath.Dir(i.o.DataDir)))
}

// isIncomplete reports whether the data directory is the one that markIncomplete
// recorded, and not one that a person has put in its place since.
func (i *Instance) isIncomplete() bool {
	noted, err := os.ReadFile(i.incompleteFile())
	if err != nil {
		return false
	}
	id, err := identityOf(i.o.DataDir)
	return err == nil && id == string(noted)
}

// identityOf returns what tells a directory from all others, also from one that has taken
// its place: file systems soon use the number of a removed inode again, so the time of its
// creation belongs to it. A few file systems, such as some by NFS, don't know that time.
func identityOf(dir string) (string, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_INO|unix.STATX_BTIME, &st); err != nil {
		return "", fmt.Errorf("look at %s: %w", dir, err)
	}
	return fmt.Sprintf("%d %d.%09d", st.Ino, st.Btime.Sec, st.Btime.Nsec), nil
}

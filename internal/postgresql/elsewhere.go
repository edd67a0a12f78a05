package postgresql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
)

// What belongs to a data directory may lie elsewhere: its WAL below
// Options.WALDir, and its tablespaces where the user put them. Several data
// directories live side by side for a while (the present one, the copy that is
// being made, what was set aside), so each gets a directory of its own there,
// called ownPrefix and a number.

const ownPrefix = "stolon_"

// isOwn tells such a directory from a user's, whatever that begins with.
func isOwn(dir string) bool {
	number, ok := strings.CutPrefix(filepath.Base(dir), ownPrefix)
	return ok && number != "" && strings.Trim(number, "0123456789") == ""
}

// madeFile lists the directories elsewhere of a copy that is being made, one a
// line, since nothing leads to them before it is complete.
func (i *Instance) madeFile() string { return i.newDir() + ".elsewhere" }

// makeOwnDir makes a directory below parent that no other program has made.
func makeOwnDir(parent string) (string, error) {
	for n := 1; ; n++ {
		dir := filepath.Join(parent, ownPrefix+strconv.Itoa(n))
		if err := os.Mkdir(dir, 0o700); !errors.Is(err, fs.ErrExist) {
			return dir, err
		}
	}
}

// placeFor is where a copy has the tablespace that the source, which has all of
// them, has at location: at the same path if nothing is there, else below it.
func placeFor(location string, all []string) (string, error) {
	if isOwn(location) {
		parent := filepath.Dir(location)
		if slices.ContainsFunc(all, func(other string) bool { return other != location && filepath.Dir(other) == parent }) {
			// They can't all be at the parent's path.
			if err := os.MkdirAll(parent, 0o700); err != nil {
				return "", err
			}
			return makeOwnDir(parent)
		}
		location = parent
	}
	if entries, err := os.ReadDir(location); errors.Is(err, fs.ErrNotExist) || err == nil && len(entries) == 0 {
		return location, nil
	}
	return makeOwnDir(location)
}

// tablespaces asks where the server's own lie.
func tablespaces(ctx context.Context, c *sql.Conn) ([]string, error) {
	rows, err := c.QueryContext(ctx, "select pg_tablespace_location(oid) from pg_tablespace order by oid")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var out []string
	for rows.Next() {
		var location string
		if err := rows.Scan(&location); err != nil {
			return nil, err
		}
		if filepath.IsAbs(location) { // the others lie in the data directory
			out = append(out, location)
		}
	}
	return out, rows.Err()
}

// elsewhere prepares the directories elsewhere of a copy and returns the
// arguments of pg_basebackup for them.
func (i *Instance) elsewhere(ctx context.Context, from Source) (args []string, err error) {
	if err := i.forgetElsewhere(ctx); err != nil {
		return nil, err
	}
	made, args, err := i.makeElsewhere(from)
	if len(made) == 0 {
		return nil, err
	}
	return args, errors.Join(err, atomicfile.Replace(filepath.Dir(i.madeFile()), filepath.Base(i.madeFile()), strings.Join(made, "\n")))
}

// makeElsewhere returns the directories of a copy, also those that were made
// before an error, and the arguments for them.
func (i *Instance) makeElsewhere(from Source) (made, args []string, err error) {
	if i.o.WALDir != "" {
		dir, err := makeOwnDir(i.o.WALDir)
		if err != nil {
			return nil, nil, err
		}
		made, args = append(made, dir), append(args, "--waldir", dir)
	}
	for _, location := range from.Tablespaces {
		place, err := placeFor(location, from.Tablespaces)
		if err != nil {
			return made, nil, err
		}
		made = append(made, place)
		if place != location {
			args = append(args, "--tablespace-mapping", escapeMapping(location)+"="+escapeMapping(place))
		}
	}
	return made, args, nil
}

// escapeMapping writes a path as --tablespace-mapping reads it.
func escapeMapping(path string) string { return strings.ReplaceAll(path, "=", `\=`) }

// forgetElsewhere removes what an interrupted copy has left elsewhere.
func (i *Instance) forgetElsewhere(ctx context.Context) error {
	b, err := os.ReadFile(i.madeFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, dir := range strings.Split(string(b), "\n") {
		if err := i.removeElsewhere(ctx, dir, time.Time{}); err != nil {
			return err
		}
	}
	return removeFile(i.madeFile())
}

// removeElsewhere removes the content of a directory elsewhere, unless one of our data
// directories uses it. What was there before since stays.
func (i *Instance) removeElsewhere(ctx context.Context, dir string, since time.Time) error {
	asides, err := i.asidesByNumber()
	if err != nil {
		return err
	}
	for _, d := range append([]string{filepath.Base(i.o.DataDir), filepath.Base(i.newDir())}, asides...) {
		used, err := dirsInUse(i.beside(d))
		if err != nil {
			i.log.Warn("keeping a directory that data may use: what the data has elsewhere can't be read", zap.String("directory", dir), zap.Error(err))
		}
		if err != nil || slices.Contains(used, dir) {
			return nil
		}
	}
	if by, err := i.usedByAnother(dir); by != "" || err != nil {
		i.log.Warn("keeping what old data has a link to: another PostgreSQL uses it", zap.String("path", dir), zap.String("dataDirectory", by), zap.Error(err))
		return err
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if isOwn(dir) {
		for _, e := range entries {
			if i.wasThere(filepath.Join(dir, e.Name()), since) {
				return nil
			}
		}
		return errors.Join(err, removeAll(ctx, dir))
	}
	// A tablespace's: the directory of this PostgreSQL version in it is ours. Those of
	// others belong to another cluster, or to what pg_upgrade has left to go back to.
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), "PG_") {
			continue
		}
		major, _, unknown := i.Version(ctx)
		if unknown != nil {
			return errors.Join(err, unknown)
		}
		if strings.HasPrefix(e.Name(), fmt.Sprintf("PG_%d_", major)) && !i.wasThere(filepath.Join(dir, e.Name()), since) {
			err = errors.Join(err, removeAll(ctx, filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// wasThere reports whether a file that is to be removed may have been there before since.
// Where the file system doesn't know when a file was created, its last change counts, which
// isn't before that.
func (i *Instance) wasThere(path string, since time.Time) bool {
	if since.IsZero() {
		return false
	}
	born, changed, err := bornAt(path)
	if born.IsZero() {
		born = changed
	}
	if err == nil && !born.Before(since) {
		return false
	}
	i.log.Warn("keeping what old data has a link to: it is older than the data, so it may belong to another server or a backup", zap.String("path", path), zap.Error(err))
	return true
}

// bornAt returns when the file was created, the zero time if the file system doesn't know,
// and when it was last changed.
func bornAt(path string) (born, changed time.Time, err error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BTIME|unix.STATX_CTIME, &st); err != nil {
		return born, changed, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	if st.Mask&unix.STATX_BTIME != 0 {
		born = time.Unix(st.Btime.Sec, int64(st.Btime.Nsec))
	}
	return born, time.Unix(st.Ctime.Sec, int64(st.Ctime.Nsec)), nil
}

// dirsInUse lists the directories elsewhere that the data directory uses.
func dirsInUse(dir string) ([]string, error) {
	links := []string{filepath.Join(dir, "pg_wal")}
	spaces, err := os.ReadDir(filepath.Join(dir, "pg_tblspc"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, s := range spaces {
		links = append(links, filepath.Join(dir, "pg_tblspc", s.Name()))
	}
	var out []string
	for _, l := range links {
		target, err := os.Readlink(l)
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.EINVAL) { // the last one: no link
			return nil, err
		}
		if filepath.IsAbs(target) {
			out = append(out, target)
		}
	}
	return out, nil
}

// removeLinked removes what the doomed data directory has elsewhere. A link of
// pg_wal that the keeper didn't make leads to nothing of ours. Other links may be copies: in
// a backup they lead to the tablespaces of its server, or to its own. So what is older than
// the data directory was not made for it, and stays.
func (i *Instance) removeLinked(ctx context.Context, doomed string) error {
	since, _, err := bornAt(doomed)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	wal, _ := os.Readlink(filepath.Join(doomed, "pg_wal")) // "": no link
	used, err := dirsInUse(doomed)
	if err != nil {
		return err
	}
	for _, dir := range used {
		if dir == wal && !(filepath.Dir(dir) == i.o.WALDir && isOwn(dir)) {
			continue
		}
		if err := i.removeElsewhere(ctx, dir, since); err != nil {
			return fmt.Errorf("remove %s: %w", dir, err)
		}
	}
	return nil
}

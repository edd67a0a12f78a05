package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	"go.uber.org/zap"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/pgcontrol"
	"stolon/internal/postgresql/wal"
)

// A primary names a new relation's files, and a new database's directory, after an OID. It creates them before the WAL
// that reserves this OID is flushed or sent, and no recovery removes them. So after a crash, the data may have leftover
// files whose numbers a later master considers free (protocol.md K48).

const (
	// unflushedOIDs is how far beyond the flushed reservations a file's number can be. WAL is flushed before a page that
	// depends on it is written, but OIDs can be used without other WAL, as for the long values of an unlogged table. This
	// is twice what the records on one WAL page reserve.
	unflushedOIDs = 1 << 22
	// firstNormalOID is FirstNormalObjectId in transam.h. The counter skips lower numbers when it wraps around.
	firstNormalOID = 16384
)

// numberedFile matches a database's directory, and each fork and segment of a relation (GetRelationPath in relpath.c).
// It doesn't match the files of temporary relations, which every start removes.
var numberedFile = regexp.MustCompile(`^(\d+)(_[a-z]+)?(\.\d+)?$`)

// oidRange has the OIDs from first up to, but without, end. It may wrap around.
type oidRange struct{ first, end uint32 }

func (r oidRange) contains(oid uint32) bool {
	return oid >= firstNormalOID && oid-r.first < r.end-r.first
}

// LastLeftoverOID returns the last number that a file has among those that follow the last checkpoint's reservation, or
// 0 if there is none. The server may be running, and may have created that file since.
func (r *Reader) LastLeftoverOID(ctx context.Context) (last uint32, err error) {
	control, err := pgcontrol.RunControlData(ctx, r.programs, r.Path())
	if err != nil {
		return 0, err
	}
	unreserved, err := unreservedOIDs(control)
	if err != nil {
		return 0, err
	}
	files, err := filesNumbered(ctx, r.Path(), r.MajorVersion(), unreserved)
	for _, oid := range files {
		if last == 0 || oid-unreserved.first > last-unreserved.first {
			last = oid
		}
	}
	return last, err
}

// RemoveLeftoverFiles removes the files whose numbers were not reserved when the source left the timeline at fork. It
// reports whether it has begun to remove any, also with an error.
//
// Once the OIDs have wrapped around, those include the files of live tables. So the data is of no use until pg_rewind
// has completed, which copies a missing file whole (decide_file_action in pg_rewind/filemap.c). And no recovery may run
// before that, because it would create such a file again, with zeros in the blocks that it doesn't replay.
func (d *Dir) RemoveLeftoverFiles(ctx context.Context, timeline uint64, fork wal.LSN) (removed bool, err error) {
	if err := d.tracker.RequireStopped("remove leftover files"); err != nil {
		return false, err
	}
	status, err := d.ReadFiles()
	if err != nil {
		return false, err
	}
	control, err := pgcontrol.RunControlData(ctx, d.programs, d.Path())
	if err != nil {
		return false, err
	}
	if !status.WasShutDown() || control.MinRecoveryTimeline() > status.CheckpointTimeline {
		return false, errors.New("remove leftover files: the data needs a recovery")
	}

	unreserved, err := unreservedOIDs(control)
	if err != nil {
		return false, err
	}
	if first, found, err := d.pgWAL.FirstReservedOID(timeline, fork); err != nil {
		return false, err
	} else if found {
		unreserved.first = first
	}
	files, err := filesNumbered(ctx, d.Path(), status.MajorVersion, unreserved)
	if err != nil || len(files) == 0 {
		return false, err
	}

	d.log.Info("removing the files whose numbers the new master may use again", zap.Int("files", len(files)))
	for path := range files {
		if err := fileutil.RemoveAll(ctx, path); err != nil {
			return true, err
		}
	}
	return true, nil // pg_rewind flushes the directories
}

// unreservedOIDs returns the OIDs that may have been used after those that the last checkpoint accounts for.
func unreservedOIDs(control pgcontrol.ControlData) (oidRange, error) {
	next, err := strconv.ParseUint(control["Latest checkpoint's NextOID"], 10, 32)
	if err != nil {
		return oidRange{}, fmt.Errorf("parse the output of pg_controldata: %w", err)
	}
	return oidRange{uint32(next), uint32(next) + unflushedOIDs}, nil
}

// filesNumbered returns the number of each relation file and database directory in the range, by its path.
func filesNumbered(ctx context.Context, dataDir string, major int, numbers oidRange) (map[string]uint32, error) {
	pattern := fmt.Sprintf("pg_tblspc/*/PG_%d_*", major)
	tablespaces, _ := fs.Glob(os.DirFS(dataDir), pattern) // only a malformed pattern is an error

	files := map[string]uint32{}
	for dirs := append(tablespaces, "base", "global"); len(dirs) > 0 && ctx.Err() == nil; dirs = dirs[1:] {
		entries, err := os.ReadDir(filepath.Join(dataDir, dirs[0]))
		if err := fileutil.IgnoreNotExist(err); err != nil { // a running server may have dropped the database
			return nil, err
		}
		for _, entry := range entries {
			match := numberedFile.FindStringSubmatch(entry.Name())
			if match == nil {
				continue
			}
			path := filepath.Join(dirs[0], entry.Name())
			if oid, err := strconv.ParseUint(match[1], 10, 32); err == nil && numbers.contains(uint32(oid)) {
				files[filepath.Join(dataDir, path)] = uint32(oid)
			} else if entry.IsDir() {
				dirs = append(dirs, path)
			}
		}
	}
	return files, ctx.Err()
}

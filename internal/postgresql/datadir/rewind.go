package datadir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// PrepareRewind checks that the stopped data directory can be rewound; if not, the error wraps
// postgresql.ErrCannotRewind. It then runs a checkpoint on the source. Without one, a newly promoted
// source still shows its old timeline, and pg_rewind finds nothing to do.
func (d *Dir) PrepareRewind(ctx context.Context, from postgresql.Source) error {
	if err := d.requireStopped("rewind"); err != nil {
		return err
	}
	status, err := d.ReadFiles()
	if err != nil {
		return err
	}
	if !status.Initialized {
		return fmt.Errorf("%w: %s is not a complete data directory", postgresql.ErrCannotRewind, d.Path())
	}

	// pg_rewind requires that every change of a block was logged in the WAL.
	control, err := runControlData(ctx, d.programs, d.Path())
	if err != nil {
		return fmt.Errorf("%w: %w", postgresql.ErrCannotRewind, err)
	}
	if control["wal_log_hints setting"] != "on" && control["Data page checksum version"] == "0" {
		return fmt.Errorf("%w: it was written with neither data checksums nor wal_log_hints; "+
			"usePgrewind sets the latter, which takes effect at the next restart of the instance", postgresql.ErrCannotRewind)
	}
	return d.client.CheckpointPeer(ctx, from)
}

// Rewind runs pg_rewind on the stopped data directory. The source must be a primary, and
// PrepareRewind must have succeeded. progress gets each progress report of pg_rewind.
func (d *Dir) Rewind(ctx context.Context, from postgresql.Source, progress func(string)) (err error) {
	if err := d.requireStopped("rewind"); err != nil {
		return err
	}
	status, err := d.ReadFiles()
	if err != nil {
		return err
	}
	if err := d.cleanUpAfterCrash(ctx); err != nil {
		return err
	}
	command, err := commandFor(from, "pg_rewind")
	if err != nil {
		return err
	}
	// pg_rewind rejects a symbolic link where the source has a file.
	if err := removeFile(d.layout.path(autoConf)); err != nil {
		return err
	}

	if status.StandbySignal {
		defer func() {
			if err != nil { // it is still a standby's data, and must not look like a primary's
				err = errors.Join(err, writeFile(d.layout.path(standbySignal), ""), atomicfile.SyncDir(d.Path()))
			}
		}()
		if err := d.prepareStandbyForRewind(ctx, status.State); err != nil {
			return err
		}
	}

	saved, saveErr := saveWAL(ctx, d.layout)
	if saveErr != nil { // pg_wal may be a file system of its own
		d.log.Warn("cannot save the WAL that pg_rewind may remove; if it is needed, a base backup follows",
			zap.Error(saveErr))
	}
	divergence, err := d.runRewind(ctx, command, from, progress)
	if err == nil && saveErr == nil {
		err = d.restoreSavedWAL(ctx, saved, divergence)
	}
	if saved == "" {
		return err
	}
	return errors.Join(err, removeAll(context.WithoutCancel(ctx), string(saved)))
}

// runRewind runs pg_rewind and returns the position at which the servers diverged, or 0.
func (d *Dir) runRewind(
	ctx context.Context, c proc.Command, from postgresql.Source, progress func(string),
) (divergence wal.LSN, err error) {
	if err := checkAuthMethod(ctx, from, d.client.CheckPeerLogin); err != nil {
		return 0, err
	}

	c.Args = []string{"--progress", "-D", d.Path(), "--source-server=" + conninfo(from, "postgres")}
	c.Env = append(c.Env, "LC_ALL=C")
	c.OnLine = func(line string) {
		d.log.Debug("pg_rewind", zap.String("line", line))
		if _, _, ok := postgresql.ParseProgress(line); ok {
			progress(line)
		}
		if _, rest, ok := strings.Cut(line, "servers diverged at WAL location "); ok {
			position, _, _ := strings.Cut(rest, " ")
			divergence, _ = wal.ParseLSN(position) // with 0, no saved segment is restored
		}
	}
	err = d.programs.Run(ctx, c)
	return divergence, err
}

// prepareStandbyForRewind handles two cases that need a single-user server, which refuses to run
// with a standby.signal.
//
// After a crash, pg_rewind itself runs such a server for the recovery. And before PostgreSQL 16,
// pg_rewind reads only the timeline of the last checkpoint, which is an earlier one if the standby
// had just followed a timeline switch. A single-user server writes a checkpoint on the current
// timeline; that WAL is beyond the point of divergence.
func (d *Dir) prepareStandbyForRewind(ctx context.Context, state postgresql.ControlState) error {
	control, err := runControlData(ctx, d.programs, d.Path())
	if err != nil {
		return err
	}
	if crashed := state != postgresql.ShutDown && state != postgresql.ShutDownInRecovery; crashed {
		return removeFile(d.layout.path(standbySignal))
	}
	if control.timeline("Min recovery ending loc's timeline") <= control.timeline("Latest checkpoint's TimeLineID") {
		return nil
	}

	if err := removeFile(d.layout.path(standbySignal)); err != nil {
		return err
	}
	return d.programs.Run(ctx, proc.Command{Name: "postgres", Args: []string{"--single", "-D", d.Path(), "template1"}})
}

// saveWAL makes hard links to all WAL segments and returns their directory. Before PostgreSQL 17,
// pg_rewind removes the segments that the source no longer has, although recovery starts at the last
// checkpoint before the divergence and may need them. pg_rewind overwrites other segments through
// the links, but those are not restored.
func saveWAL(ctx context.Context, l layout) (saved WALDir, err error) {
	source, saved, err := savedWALDir(l)
	if err != nil {
		return "", err
	}
	if err := removeAll(ctx, string(saved)); err != nil { // left by an interrupted attempt
		return "", err
	}
	if err := os.Mkdir(string(saved), 0o700); err != nil {
		return "", err
	}

	segments, err := source.Segments(0)
	for _, name := range segments.Names {
		err = errors.Join(err, os.Link(source.Path(name), saved.Path(name)))
	}
	return saved, err
}

// savedWALDir returns the real path of pg_wal, and a directory on the same file system for saveWAL.
func savedWALDir(l layout) (source, saved WALDir, err error) {
	path, err := filepath.EvalSymlinks(string(l.wal()))
	if err != nil {
		return "", "", err
	}
	dataDir, err := filepath.EvalSymlinks(l.dataDir)
	if err != nil {
		return "", "", err
	}
	if filepath.Dir(path) != dataDir {
		return WALDir(path), WALDir(path + ".kept"), nil
	}
	return WALDir(path), WALDir(dataDir + savedWALSuffix), nil // pg_rewind would remove it from the data
}

// discardSavedWAL removes the segments that an interrupted rewind has saved.
func discardSavedWAL(ctx context.Context, l layout) error {
	_, saved, err := savedWALDir(l)
	if err != nil {
		return ignoreNotExist(err)
	}
	return removeAll(ctx, string(saved))
}

// restoreSavedWAL puts back the missing segments that precede the divergence, and so are part of the
// source's history too. Recovery could mistake later ones for the source's.
func (d *Dir) restoreSavedWAL(ctx context.Context, saved WALDir, divergence wal.LSN) error {
	control, err := runControlData(ctx, d.programs, d.Path())
	if err != nil {
		return err
	}
	size, err := strconv.ParseUint(control["Bytes per WAL segment"], 10, 64)
	if err != nil {
		return fmt.Errorf("parse the WAL segment size: %w", err)
	}
	segments, err := saved.Segments(size)
	if err != nil {
		return err
	}

	walDir := d.layout.wal()
	firstDiverged := wal.WithoutTimeline(wal.SegmentName(1, divergence, size))
	for _, name := range segments.Names {
		if wal.WithoutTimeline(name) >= firstDiverged || exists(walDir.Path(name)) {
			continue
		}
		if err := os.Rename(saved.Path(name), walDir.Path(name)); err != nil {
			return err
		}
		d.log.Debug("WAL segment restored after the rewind", zap.String("segment", name))
	}
	return atomicfile.SyncDir(string(walDir))
}

package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/pgcontrol"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// CheckRewind checks that the stopped data directory can be rewound to the source; if not, the error wraps
// postgresql.ErrCannotRewind.
func (p *Provisioner) CheckRewind(ctx context.Context, source wal.Branch) error {
	if err := p.tracker.RequireStopped("rewind"); err != nil {
		return err
	}
	status, err := p.dir.ReadFiles()
	if err != nil {
		return err
	}
	if !status.Initialized {
		return fmt.Errorf("%w: %s is not a complete data directory", postgresql.ErrCannotRewind, p.dir.Path())
	}
	if err := p.external.CheckRewind(); err != nil {
		return fmt.Errorf("%w: %w", postgresql.ErrCannotRewind, err)
	}

	if err := p.dir.CheckHints(ctx, status, source); err != nil {
		return fmt.Errorf("%w: %w", postgresql.ErrCannotRewind, err)
	}
	return nil
}

// PrepareRewind runs a checkpoint on the source. Without a checkpoint, a newly promoted source still shows its old
// timeline, and pg_rewind finds nothing to do (main in pg_rewind.c of 15).
func (p *Provisioner) PrepareRewind(ctx context.Context, from postgresql.Source) error {
	return p.client.CheckpointPeer(ctx, from)
}

// Rewind runs pg_rewind on the stopped data directory. The source must be a primary, and CheckRewind and
// PrepareRewind must have succeeded. progress gets each progress report of pg_rewind. After an error that wraps
// postgresql.ErrRewindNotConnected, the data is still intact.
func (p *Provisioner) Rewind(ctx context.Context, from postgresql.Source, progress func(string)) (err error) {
	if err := p.tracker.RequireStopped("rewind"); err != nil {
		return err
	}
	status, err := p.dir.ReadFiles()
	if err != nil {
		return err
	}
	if err := p.dir.CleanUpAfterCrash(ctx); err != nil {
		return err
	}
	command, err := commandFor(from, "pg_rewind")
	if err != nil {
		return err
	}
	// pg_rewind rejects a file where the source has the link of 0.17, and vice versa
	// (decide_file_action in pg_rewind/filemap.c).
	if err := fileutil.RemoveFile(p.layout.Path(layout.AutoConf)); err != nil {
		return err
	}

	if status.StandbySignal {
		defer func() {
			if err != nil { // the data is still a standby's, and must not look like a primary's
				signal := p.layout.Path(layout.StandbySignal)
				err = errors.Join(err, fileutil.WriteDurably(signal, ""))
			}
		}()
		if err := p.prepareStandbyForRewind(ctx, status.State); err != nil {
			return err
		}
	}

	if err := checkDatabaseFiles(os.DirFS(p.dir.Path()), p.dir.MajorVersion()); err != nil {
		return err
	}

	hintsSince, err := p.dir.RecordedHintsSince()
	if err != nil {
		return err
	}

	ownParameters, err := fileutil.ReadOptional(p.layout.Path(layout.InstanceConf))
	if err != nil {
		return err
	}

	saved, saveErr := saveWAL(ctx, p.layout)
	if saveErr != nil { // pg_wal may be a file system of its own
		p.log.Warn("cannot save the WAL that pg_rewind may remove; if it is needed, a base backup follows",
			zap.Error(saveErr))
	}
	divergence, err := p.runRewind(ctx, command, from, progress)
	if err == nil {
		err = p.restoreInstanceFile(ownParameters)
	}
	if err == nil {
		err = p.dir.MergeHintsSince(hintsSince)
	}
	if err == nil && saveErr == nil {
		err = p.reinstateSavedWAL(ctx, saved, divergence)
	}
	if saved == "" {
		return err
	}
	if err := fileutil.RemoveAll(context.WithoutCancel(ctx), string(saved)); err != nil {
		p.log.Warn("cannot remove the WAL that was saved for pg_rewind; remove that directory manually", zap.Error(err))
	}
	return err
}

// restoreInstanceFile puts back the file that pg_rewind removes, because the data has no standby.signal yet, and could
// be started as a primary (protocol.md K49). Data of an earlier release had no such file, and gets the source's.
func (p *Provisioner) restoreInstanceFile(own string) error {
	if own == "" {
		return p.dir.Config().RecreateInstanceFile()
	}
	return fileutil.WriteDurably(p.layout.Path(layout.InstanceConf), own)
}

// connectionError matches libpq's messages for a failed connection. Before version 14, the server's have no prefix.
var connectionError = regexp.MustCompile(`connection to server|could not connect to server|FATAL: `)

// runRewind runs pg_rewind and returns the position at which the servers diverged, or 0. It parses the messages of main
// in pg_rewind.c.
func (p *Provisioner) runRewind(
	ctx context.Context, c proc.Command, from postgresql.Source, progress func(string),
) (divergence wal.LSN, err error) {
	if err := checkAuthMethod(ctx, from, p.client.CheckPeerLogin); err != nil {
		return 0, fmt.Errorf("%w: %w", postgresql.ErrRewindNotConnected, err)
	}

	connected := false
	c.Env = append(c.Env, "LC_ALL=C")
	c.OnLine = func(line string) {
		p.log.Debug("pg_rewind", zap.String("line", line))
		connected = connected || strings.HasSuffix(line, "connected to server")
		if _, _, ok := postgresql.ParseProgress(line); ok {
			progress(line)
		}
		if _, rest, ok := strings.Cut(line, "servers diverged at WAL location "); ok {
			position, _, _ := strings.Cut(rest, " ")
			divergence, _ = wal.ParseLSN(position) // with 0, no saved segment is reinstated
		}
	}

	var loginErr error
	for _, database := range []string{"postgres", "template1"} { // a user may have dropped the first
		c.Args = []string{"--progress", "-D", p.dir.Path(), "--source-server=" + conninfo(from, database)}
		err := p.programs.Run(ctx, c)
		if err == nil || connected || !connectionError.MatchString(err.Error()) {
			return divergence, err
		}
		loginErr = cmp.Or(loginErr, err)
	}
	return 0, fmt.Errorf("%w: %w", postgresql.ErrRewindNotConnected, loginErr)
}

// checkDatabaseFiles fails if a database has a directory, but no PG_VERSION in any tablespace, which shows that it has
// lost files (ValidatePgVersion in miscinit.c). Recovery creates a lost file again, with zeros in the blocks that it
// doesn't replay (XLogReadBufferExtended in xlogutils.c), and pg_rewind would keep those blocks.
func checkDatabaseFiles(dataDir fs.FS, major int) error {
	inTablespaces := func(pattern string) []string {
		base, _ := fs.Glob(dataDir, "base/"+pattern) // only a malformed pattern is an error
		others, _ := fs.Glob(dataDir, fmt.Sprintf("pg_tblspc/*/PG_%d_*/%s", major, pattern))
		return append(base, others...)
	}
	for _, dir := range inTablespaces("[0-9]*") {
		if len(inTablespaces(filepath.Base(dir)+"/PG_VERSION")) == 0 {
			return fmt.Errorf("the database in %s has lost files, such as PG_VERSION", dir)
		}
	}
	return nil
}

// prepareStandbyForRewind handles two cases that need a single-user server, which refuses to run
// with a standby.signal (readRecoverySignalFile in xlogrecovery.c).
//
// After a crash, pg_rewind itself runs such a server for the recovery (ensureCleanShutdown in pg_rewind.c). And before
// PostgreSQL 16, pg_rewind reads only the timeline of the last checkpoint, which is an earlier one if the standby
// had just followed a timeline switch. A single-user server writes a checkpoint on the current
// timeline; that WAL is beyond the point of divergence.
func (p *Provisioner) prepareStandbyForRewind(ctx context.Context, state postgresql.ControlState) error {
	control, err := pgcontrol.RunControlData(ctx, p.programs, p.dir.Path())
	if err != nil {
		return err
	}
	if crashed := state != postgresql.ShutDown && state != postgresql.ShutDownInRecovery; crashed {
		return fileutil.RemoveFile(p.layout.Path(layout.StandbySignal))
	}
	if control.MinRecoveryTimeline() <= control.Timeline("Latest checkpoint's TimeLineID") {
		return nil
	}

	if err := fileutil.RemoveFile(p.layout.Path(layout.StandbySignal)); err != nil {
		return err
	}
	return p.programs.Run(ctx, proc.Command{Name: "postgres", Args: []string{"--single", "-D", p.dir.Path(), "template1"}})
}

// saveWAL makes hard links to all WAL segments and returns their directory. In PostgreSQL 13, and before the releases
// of November 21, 2024, such as 15.10 and 17.2, pg_rewind removes the segments that the source no longer has, although
// recovery starts at the last checkpoint before the divergence and may need them. Later releases keep them
// (findLastCheckpoint in pg_rewind/parsexlog.c). pg_rewind overwrites some other segments in place, which changes their
// saved links too. Those segments still exist in pg_wal, so they are not reinstated.
func saveWAL(ctx context.Context, l layout.Layout) (saved pgwal.Dir, err error) {
	source, saved, err := savedWALDir(l)
	if err != nil {
		return "", err
	}
	if err := fileutil.RemoveAll(ctx, string(saved)); err != nil { // left by an interrupted attempt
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
func savedWALDir(l layout.Layout) (source, saved pgwal.Dir, err error) {
	path, err := filepath.EvalSymlinks(string(pgwal.Of(l.DataDir)))
	if err != nil {
		return "", "", err
	}
	dataDir, err := filepath.EvalSymlinks(l.DataDir)
	if err != nil {
		return "", "", err
	}
	if filepath.Dir(path) != dataDir {
		return pgwal.Dir(path), pgwal.Dir(path + ".kept"), nil
	}
	// The directory is a sibling of the data directory, because pg_rewind would remove one inside it.
	return pgwal.Dir(path), pgwal.Dir(dataDir + layout.SavedWALSuffix), nil
}

// discardSavedWAL removes the segments that an interrupted rewind has saved.
func discardSavedWAL(ctx context.Context, l layout.Layout) error {
	_, saved, err := savedWALDir(l)
	if err != nil {
		return fileutil.IgnoreNotExist(err)
	}
	return fileutil.RemoveAll(ctx, string(saved))
}

// reinstateSavedWAL puts back the missing segments that precede the divergence, and so are part of the source's history
// too. Later segments are not put back, because recovery could mistake them for the source's WAL.
func (p *Provisioner) reinstateSavedWAL(ctx context.Context, saved pgwal.Dir, divergence wal.LSN) error {
	control, err := pgcontrol.RunControlData(ctx, p.programs, p.dir.Path())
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

	walDir := pgwal.Of(p.dir.Path())
	firstDiverged := wal.WithoutTimeline(wal.SegmentName(1, divergence, size))
	for _, name := range segments.Names {
		if wal.WithoutTimeline(name) >= firstDiverged || fileutil.Exists(walDir.Path(name)) {
			continue
		}
		if err := atomicfile.Sync(saved.Path(name)); err != nil { // pg_rewind has flushed only its target
			return err
		}
		if err := os.Rename(saved.Path(name), walDir.Path(name)); err != nil {
			return err
		}
		p.log.Debug("WAL segment restored after the rewind", zap.String("segment", name))
	}
	return atomicfile.Sync(string(walDir))
}

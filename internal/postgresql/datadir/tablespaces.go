package datadir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/external"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/proc"
)

// startupInterval is how often a guard looks for a standby's startup process, which it must find before replay begins.
const startupInterval = 5 * time.Millisecond

// TablespaceGuard keeps a running server from using the tablespaces of another instance, and records which of its own
// it can't start without (protocol.md K41). One goroutine may use it, concurrently with the methods of Dir.
type TablespaceGuard struct {
	layout   layout.Layout
	tracker  *proc.Tracker
	external external.Dirs

	seen []external.Tablespace // in the last check
	// inotify reports new links in pg_tblspc, and events reads from it. events is nil before the first check, and
	// while the system has no instance of inotify left.
	inotify int
	events  *os.File

	// startup suspends a standby's startup process at each new link, or is nil.
	startup *proc.Suspender
	// stoppedSuspending reports that StopSuspending was called.
	stoppedSuspending bool
	// awaitsStartup reports that the last check has found no server, or a standby without that process.
	awaitsStartup bool
	// serverStarted is nil unless the last check has found no server, and AwaitLink has not seen one since.
	serverStarted <-chan struct{}
}

// TablespaceGuard returns a new guard for the data directory.
func (d *Dir) TablespaceGuard() *TablespaceGuard {
	return &TablespaceGuard{layout: d.layout, tracker: d.tracker, external: d.external}
}

// Check claims the tablespaces of the running server. If the server is a standby that must not run because of one of
// them, Check stops it without a flush, and returns that tablespace. isMaster is whether the data is the master's.
//
// Replay doesn't continue beyond a CREATE TABLESPACE until a check has accepted that tablespace, because the next
// record may delete the other instance's files. The replay of ALTER DATABASE SET TABLESPACE begins by removing its
// destination, for example (dbase_redo in dbcommands.c).
//
// A hung disk blocks the call indefinitely.
func (g *TablespaceGuard) Check(isMaster bool) (stoppedFor postgresql.SharedTablespace, err error) {
	g.watchLinks()
	g.serverStarted = g.tracker.Replaced() // before Latest, so that no start is missed
	postmaster := g.tracker.Latest()
	g.awaitsStartup = postmaster == nil || !postmaster.Alive()
	if g.awaitsStartup {
		return stoppedFor, nil
	}
	g.serverStarted = nil

	watchErr := g.watchStartup(postmaster)
	isSuspended := g.startup != nil && g.startup.IsSuspended() // so its last link is among those that are checked next
	stoppedFor, err = g.claimAll(postmaster, isMaster)
	switch {
	case g.startup != nil && stoppedFor.Location != "":
		err = errors.Join(err, g.startup.Signal(unix.SIGKILL)) // a suspended process doesn't handle SIGQUIT
	case isSuspended:
		err = errors.Join(err, g.startup.Resume())
	}
	return stoppedFor, errors.Join(watchErr, err)
}

// StopSuspending lets replay continue beyond later tablespaces without a check. If it is suspended already, it stays so
// until the next Check.
func (g *TablespaceGuard) StopSuspending() {
	g.stoppedSuspending = true
	if g.startup != nil {
		g.startup.Close()
	}
}

// watchStartup makes g.startup refer to the current startup process, if the server is a standby.
func (g *TablespaceGuard) watchStartup(postmaster *proc.Process) (err error) {
	if g.startup != nil && !g.startup.Alive() {
		g.startup.Close()
		g.startup = nil
	}
	if g.startup != nil || g.stoppedSuspending || !fileutil.Exists(g.layout.Path(layout.StandbySignal)) {
		return nil
	}

	pid := postmaster.StartupPID()
	g.awaitsStartup = pid == 0
	if pid != 0 {
		g.startup, err = proc.SuspendOnCreation(pid, g.layout.Path("pg_tblspc"))
	}
	return err
}

// claimAll claims each tablespace, or stops the server because of one.
func (g *TablespaceGuard) claimAll(
	postmaster *proc.Process, isMaster bool,
) (stoppedFor postgresql.SharedTablespace, err error) {
	tablespaces, err := g.external.Tablespaces()
	if err != nil {
		return stoppedFor, err
	}

	for _, t := range tablespaces {
		shared, claimErr := g.claim(t, isMaster)
		err = errors.Join(err, claimErr)
		if shared.Location != "" {
			stoppedFor = shared
			// The marker is what keeps the data from being started again.
			err = errors.Join(err, postmaster.Signal(unix.SIGQUIT), external.ClaimFor(t, shared.Owner))
			break
		}
	}

	for _, t := range g.seen {
		if t.Files != "" && !slices.Contains(tablespaces, t) {
			err = errors.Join(err, external.RemoveMarkerIfDropped(t))
		}
	}
	g.seen = tablespaces
	return stoppedFor, errors.Join(err, g.recordRequired(tablespaces))
}

// watchLinks makes AwaitLink notice new links. It is repeated, because the data directory may have been replaced. An
// error is ignored, because a link is then found by the next periodic check.
func (g *TablespaceGuard) watchLinks() {
	if g.events == nil {
		fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
		if err != nil {
			return
		}
		g.inotify = fd
		g.events = os.NewFile(uintptr(fd), "inotify")
	}
	_, _ = unix.InotifyAddWatch(g.inotify, g.layout.Path("pg_tblspc"), unix.IN_CREATE)
}

// AwaitLink waits until PostgreSQL links to a new tablespace, or until ctx ends, and reports whether the former may
// have happened. It detects the links that were created since an earlier Check. It returns early while a standby may be
// starting.
func (g *TablespaceGuard) AwaitLink(ctx context.Context) bool {
	var watch sync.WaitGroup
	defer watch.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	switch {
	case g.serverStarted != nil:
		watch.Go(func() {
			select {
			case <-g.serverStarted:
				g.serverStarted = nil
				cancel()
			case <-ctx.Done():
			}
		})
	case g.awaitsStartup:
		defer time.AfterFunc(startupInterval, cancel).Stop()
	}

	if g.events == nil || g.events.SetReadDeadline(time.Time{}) != nil {
		<-ctx.Done()
		return false
	}
	events := g.events
	defer context.AfterFunc(ctx, func() { _ = events.SetReadDeadline(time.Now()) })()
	_, err := events.Read(make([]byte, 4096))
	return err == nil
}

// claim marks the tablespace as the server's, or returns it if the server must be stopped.
func (g *TablespaceGuard) claim(t external.Tablespace, isMaster bool) (none postgresql.SharedTablespace, err error) {
	isStandby := fileutil.Exists(g.layout.Path(layout.StandbySignal))
	if t.Files == "" || (!isMaster && !isStandby) { // a step stops a primary that has been replaced
		return none, nil
	}

	if !isMaster {
		if other, err := g.external.UnmarkedUser(t); other != "" {
			return postgresql.SharedTablespace{Location: t.Location, Owner: other}, err
		}
	}
	shared, err := g.external.Shared(t)
	if err != nil || shared.ForbidsRunning(isMaster, isStandby) {
		return shared, err
	}
	return none, g.external.Claim(t, !isStandby)
}

// recordRequired records the tablespaces that have permanent relations. One that is missing or unreadable keeps its
// entry.
func (g *TablespaceGuard) recordRequired(tablespaces []external.Tablespace) error {
	if len(tablespaces) == 0 {
		return nil
	}
	recorded, err := requiredTablespaces(g.layout)
	if err != nil {
		return err
	}

	var required []string
	for _, t := range tablespaces {
		isRequired := slices.Contains(recorded, t.OID)
		if t.Files != "" {
			if found, err := hasPermanentRelations(t.Files); err == nil {
				isRequired = found
			}
		}
		if isRequired {
			required = append(required, t.OID)
		}
	}
	if slices.Equal(required, recorded) {
		return nil
	}
	return fileutil.WriteDurably(g.layout.Path(layout.TablespacesFile), strings.Join(required, "\n"))
}

// requiredTablespaces returns the OIDs that recordRequired has recorded.
func requiredTablespaces(l layout.Layout) ([]string, error) {
	text, err := fileutil.ReadOptional(l.Path(layout.TablespacesFile))
	return strings.Fields(text), err
}

// hasPermanentRelations reports whether a version directory has pages of a relation that is neither temporary nor
// unlogged.
func hasPermanentRelations(versionDir string) (bool, error) {
	databases, err := os.ReadDir(versionDir)
	if err != nil {
		return false, err
	}
	for _, database := range databases {
		if !isOID(database.Name()) {
			continue
		}
		found, err := hasPermanentFile(filepath.Join(versionDir, database.Name()))
		if found || fileutil.IgnoreNotExist(err) != nil {
			return found, err
		}
	}
	return false, nil
}

// hasPermanentFile reads the directory of a database only up to the first such file, because it may have millions.
// The name of a temporary relation begins with "t", and an unlogged one has an init fork ("Database File Layout" in
// the manual). A dropped relation leaves an empty file until the next checkpoint (mdunlink in md.c).
func hasPermanentFile(databaseDir string) (bool, error) {
	dir, err := os.Open(databaseDir)
	if err != nil {
		return false, err
	}
	defer dir.Close()

	for {
		names, err := dir.Readdirnames(64)
		if errors.Is(err, io.EOF) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		for _, name := range names {
			path := filepath.Join(databaseDir, name)
			if !isOID(name) || fileutil.Exists(path+"_init") {
				continue
			}
			if info, err := os.Stat(path); err == nil && info.Size() > 0 {
				return true, nil
			}
		}
	}
}

func isOID(name string) bool { return strings.Trim(name, "0123456789") == "" }

// checkRequiredTablespaces fails if the files of a tablespace with permanent relations are missing. PostgreSQL would
// start, and its recovery would create those files again, with zeros in the blocks that it doesn't replay
// (XLogReadBufferExtended in xlogutils.c).
//
// Any other tablespace may be missing: it may be for temporary files on a volatile disk, or a crash may have
// interrupted DROP TABLESPACE, which removes the link last (destroy_tablespace_directories in tablespace.c).
func (d *Dir) checkRequiredTablespaces() error {
	required, err := requiredTablespaces(d.layout)
	if err != nil || len(required) == 0 {
		return err
	}
	if fileutil.Exists(d.layout.Path("tablespace_map")) {
		return nil // PostgreSQL replaces the links of this backup
	}
	tablespaces, err := d.external.Tablespaces()
	for _, t := range tablespaces {
		if t.Files == "" && slices.Contains(required, t.OID) {
			return fmt.Errorf("the tablespace in %s had tables or indexes, but its files are missing or unreadable: "+
				"mount its volume; to start without them, remove %s from %s",
				t.Location, t.OID, d.layout.Path(layout.TablespacesFile))
		}
	}
	return err
}

// sharedTablespace returns a tablespace that another instance has claimed, preferably a primary, or the zero value.
func (r *Reader) sharedTablespace() (found postgresql.SharedTablespace, err error) {
	tablespaces, err := r.external.Tablespaces()
	for _, t := range tablespaces {
		shared, readErr := r.external.Shared(t)
		err = errors.Join(err, readErr)
		if shared.Location != "" && !found.OwnerIsPrimary {
			found = shared
		}
	}
	return found, err
}

// Package walrestore runs the restore_command of a standby that also streams, so that the archive's failures and
// content can't block or damage the standby (doc/protocol.md K21).
//
// PostgreSQL exits if restore_command is killed or a history file is invalid. It also replaces a segment in pg_wal with
// the archive's file before it has validated that, although the segment may have the only copy of a commit. So it is
// configured to call the keeper's program (conf.WrapRestoreCommand), which calls Main.
//
// The keeper and that process communicate through files in pg_wal. Start with Main.
package walrestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
	"stolon/internal/postgresql/waldir"
)

// Files in pg_wal, besides conf.RestoreSuspendedFile.
const (
	rejectionFile = "stolon_restore_rejected" // why a file was last rejected
	timelineFile  = "stolon_restore_timeline" // the highest result of ProbeTimelines
)

// suspendPollInterval is how often a running command is checked for its suspension.
const suspendPollInterval = 20 * time.Millisecond

var (
	errSuspended = errors.New("restore_command is suspended")
	// errNotArchived is an ordinary failure of the command, which PostgreSQL takes for a missing file.
	errNotArchived = errors.New("the archive doesn't have the file")
)

// Archive is the archive of one data directory.
type Archive struct {
	DataDir string
	// Command is the user's restore_command. Only ProbeTimelines needs it.
	Command string

	restartPoint string   // the value of %r
	output       *os.File // of the command; nil discards it
}

// Main restores one file into the current directory, and returns the exit status. args are the values of %f, %p and
// %r, the user's restore_command, and a conf.HistorySource.
func Main(args []string, stderr *os.File) int {
	if len(args) != 5 {
		_, _ = fmt.Fprintln(stderr, "stolon: this mode is only for PostgreSQL's restore_command")
		return 2
	}
	name, path := args[0], args[1]
	history := conf.HistorySource(args[4])
	a := Archive{DataDir: ".", Command: args[3], restartPoint: args[2], output: stderr}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT)
	defer stop()

	// A WAL receiver that has fetched a history file asks for the next one at once.
	if err := a.excludeSkippedTimelines(); err != nil {
		_, _ = fmt.Fprintf(stderr, "stolon: exclude empty history files from archiving: %v\n", err)
	}

	err := a.restore(ctx, name, path, history)
	if err == nil {
		return 0
	}
	if !errors.Is(err, errNotArchived) && !errors.Is(err, errSuspended) {
		_, _ = fmt.Fprintf(stderr, "stolon: %s is not restored: %v\n", name, err)
	}
	return 1
}

// restore restores the file that PostgreSQL asks for to path, and returns nil if PostgreSQL may use it.
func (a Archive) restore(ctx context.Context, name, path string, history conf.HistorySource) error {
	if wal.IsSegmentName(name) {
		return a.restoreSegment(ctx, name, path)
	}

	timeline, err := strconv.ParseUint(strings.TrimSuffix(name, ".history"), 16, 32)
	if err != nil || a.has(name) {
		return errNotArchived
	}
	if history == conf.AlsoArchive {
		return a.restoreHistory(ctx, name, path)
	}
	if err := a.ProbeTimelines(ctx, timeline); err != nil {
		return err
	}
	return errNotArchived
}

// restoreSegment restores a segment to path, and returns nil if it may replace the one in pg_wal.
func (a Archive) restoreSegment(ctx context.Context, name, path string) error {
	if err := a.run(ctx, name, path); err != nil {
		return err
	}
	archived, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	local, err := os.ReadFile(a.path(name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	systemID, err := a.systemID()
	if err != nil {
		return err
	}

	if err := checkSegment(name, archived, local, systemID); err != nil {
		return a.reject("segment "+name, err)
	}
	return nil
}

// restoreHistory restores a timeline history file to path, and returns nil if it is valid.
func (a Archive) restoreHistory(ctx context.Context, name, path string) error {
	if err := a.run(ctx, name, path); err != nil {
		return err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	entries, err := wal.ParseHistory(string(text))
	if err != nil {
		return a.reject("file "+name, err)
	}
	if len(entries) == 0 {
		return a.reject("file "+name, errors.New("it is empty"))
	}
	return nil
}

// reject records why a file of the archive is not used, and returns that reason.
func (a Archive) reject(file string, reason error) error {
	why := fmt.Sprintf("the archive's %s was rejected: %v", file, reason)
	return errors.Join(reason, os.WriteFile(a.path(rejectionFile), []byte(why), 0o600))
}

// run runs the command for one file, until ctx ends or the archive is suspended.
func (a Archive) run(ctx context.Context, name, path string) error {
	if a.Suspended() {
		return errSuspended
	}

	placeholders := strings.NewReplacer("%%", "%", "%f", name, "%p", path, "%r", a.restartPoint)
	cmd := exec.Command("/bin/sh", "-c", placeholders.Replace(a.Command))
	cmd.Dir = a.DataDir
	cmd.Env = proc.ServerEnvironment()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if a.output != nil {
		cmd.Stdout, cmd.Stderr = a.output, a.output
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	// A killed command is not waited for, because it doesn't exit while a network file system hangs.
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	kill := func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

	poll := time.NewTicker(suspendPollInterval)
	defer poll.Stop()
	for {
		select {
		case err := <-exited:
			const maxOrdinaryStatus = 125 // the shell uses higher ones for signals and missing programs
			if status := cmd.ProcessState.ExitCode(); status > 0 && status <= maxOrdinaryStatus {
				return errNotArchived
			}
			return err
		case <-ctx.Done():
			kill()
			return ctx.Err()
		case <-poll.C:
			if a.Suspended() {
				kill()
				return errSuspended
			}
		}
	}
}

// Suspend terminates a running restore_command and makes further ones fail at once, or ends that.
func (a Archive) Suspend(suspended bool) error {
	if suspended {
		return os.WriteFile(a.path(conf.RestoreSuspendedFile), nil, 0o600)
	}
	if err := os.Remove(a.path(conf.RestoreSuspendedFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return a.excludeSkippedTimelines() // Main was not called meanwhile
}

// Suspended reports whether Suspend is in effect.
func (a Archive) Suspended() bool { return a.has(conf.RestoreSuspendedFile) }

// Rejection returns why a file of the archive was last rejected, or "".
func (a Archive) Rejection() string {
	why, _ := os.ReadFile(a.path(rejectionFile)) // usually there is none
	return string(why)
}

// Reset removes what must not outlive a postmaster. None may be running.
func (a Archive) Reset() error {
	if err := os.Remove(a.path(rejectionFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return a.releaseTimelines()
}

func (a Archive) path(name string) string { return waldir.Of(a.DataDir).Path(name) }

func (a Archive) has(name string) bool {
	_, err := os.Stat(a.path(name))
	return err == nil
}

// systemID returns the system identifier as it is encoded at the start of pg_control.
func (a Archive) systemID() (id [8]byte, err error) {
	control, err := os.Open(filepath.Join(a.DataDir, "global", "pg_control"))
	if err != nil {
		return id, err
	}
	defer control.Close()
	_, err = io.ReadFull(control, id[:])
	return id, err
}

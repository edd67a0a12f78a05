package postgresql

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/conf"
)

// Look returns what can be told from the files and the process. It starts no program
// and sends no query.
//
// Reads of a disk that hangs, such as one by NFS whose server is gone, don't return, and
// nothing ends them. They are left behind by one goroutine, and Look returns an error.
func (i *Instance) Inspect(ctx context.Context) (DataDirStatus, error) {
	if err := ctx.Err(); err != nil {
		return DataDirStatus{}, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, i.o.RequestTimeout, fmt.Errorf("the disk of %s does not answer", i.o.DataDir))
	defer cancel()
	select {
	case i.lookSem <- struct{}{}:
	case <-ctx.Done():
		return DataDirStatus{}, context.Cause(ctx)
	}
	type result struct {
		look DataDirStatus
		err  error
	}
	done := make(chan result, 1)
	go func() {
		l, err := i.lookAtFiles()
		<-i.lookSem
		done <- result{l, err}
	}()
	select {
	case r := <-done:
		return r.look, r.err
	case <-ctx.Done():
		return DataDirStatus{}, context.Cause(ctx)
	}
}

func (i *Instance) lookAtFiles() (DataDirStatus, error) {
	l, err := readDataDir(i.o.DataDir)
	if damaged(err) {
		l = DataDirStatus{Damaged: err.Error()}
	} else if err != nil {
		return DataDirStatus{}, err
	}
	asides, err := i.asidesByNumber()
	if err != nil {
		return DataDirStatus{}, err
	}
	l.HasAsides = len(asides) > 0
	p, err := i.runningPostmaster()
	if err != nil {
		return DataDirStatus{}, err
	}
	file, err := readPostmasterFile(i.o.DataDir)
	if err != nil {
		return DataDirStatus{}, err
	}
	if p != nil {
		l.Running, l.PID = true, p.pid
		if file.pid == p.pid {
			l.Address, l.Port = file.address, file.port
		}
		return l, nil
	}
	if pid := max(file.pid, -file.pid); zombie(pid) {
		l.ZombiePID = pid
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if last := i.postmaster; last != nil && !last.alive() {
		l.ExitStatus = last.why
	}
	return l, nil
}

// errDamaged reports files that PostgreSQL has not written so.
var errDamaged = errors.New("damaged")

// damaged reports whether the data itself can't be read, now or later, as opposed to a
// look that failed.
func damaged(err error) bool { return errors.Is(err, errDamaged) || errors.Is(err, unix.EIO) }

// readDataDir reads the files of a data directory.
func readDataDir(dir string) (DataDirStatus, error) {
	var l DataDirStatus
	complete, err := initialized(dir)
	if err != nil || !complete {
		return l, err
	}
	text, err := os.ReadFile(filepath.Join(dir, "PG_VERSION"))
	if err != nil {
		return l, err
	}
	major, _, err := conf.ParseVersion(string(text))
	if err != nil {
		return l, fmt.Errorf("%s: %w: %w", filepath.Join(dir, "PG_VERSION"), errDamaged, err)
	}
	c, err := readControl(filepath.Join(dir, "global", "pg_control"))
	if err != nil {
		return l, err
	}
	note, err := os.ReadFile(filepath.Join(dir, copyNote))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return l, err
	}
	return DataDirStatus{
		Initialized:        true,
		BackupID:           string(note),
		Scram:              exists(filepath.Join(dir, scramNote)),
		MajorVersion:       major,
		SystemID:           c.systemID,
		State:              c.state,
		StateTime:          c.written,
		Checkpoint:         c.checkpoint,
		CheckpointTimeline: c.checkpointTimeline,
		StandbySignal:      exists(filepath.Join(dir, standbySignal)),
		RecoverySignal:     exists(filepath.Join(dir, recoverySignal)),
	}, nil
}

// parts are what a complete data directory has.
var parts = []string{
	"PG_VERSION", "base", "global", "global/pg_control", "pg_dynshmem", "pg_logical", "pg_multixact", "pg_notify",
	"pg_replslot", "pg_serial", "pg_snapshots", "pg_stat", "pg_stat_tmp", "pg_subtrans", "pg_tblspc", "pg_twophase",
	"pg_wal", "pg_xact",
}

// initialized reports whether dir is a complete data directory. A part that
// can't be looked at is an error: taken for missing, it would have the
// directory replaced.
func initialized(dir string) (bool, error) {
	for _, part := range parts {
		_, err := os.Stat(filepath.Join(dir, part))
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
	return true, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

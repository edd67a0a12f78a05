package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/pgcontrol"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

// WALEndAtCrash returns the exact end that the WAL of the stopped primary had when it crashed (protocol.md K34).
//
// timeline and recorded are a presumed end, or 0. That end is the result while no transaction has ended after it,
// so the records of crash recovery don't count, but those of a primary that someone else has started do.
func (d *Dir) WALEndAtCrash(ctx context.Context, timeline uint64, recorded wal.LSN) (postgresql.WALEnd, error) {
	if err := d.tracker.RequireStopped("read the end of the WAL"); err != nil {
		return postgresql.WALEnd{}, err
	}
	if err := d.CleanUpAfterCrash(ctx); err != nil { // an orphaned backend can still write WAL
		return postgresql.WALEnd{}, err
	}
	status, err := d.ReadFiles()
	if err != nil {
		return postgresql.WALEnd{}, err
	}
	s, err := d.sampleWAL(status, nil)
	if err != nil {
		return postgresql.WALEnd{}, err
	}
	if s.Position <= status.Checkpoint {
		return postgresql.WALEnd{}, fmt.Errorf("pg_wal ends before the checkpoint at %s", status.Checkpoint)
	}

	end := postgresql.WALEnd{
		Timeline: s.TimelineID, Position: s.Position, History: s.History, SegmentSize: s.SegmentSize, Exact: true,
	}
	if timeline != end.Timeline || recorded >= end.Position {
		return end, nil
	}
	valid, err := d.pgWAL.HasNoTransactions(timeline, recorded, end.Position)
	if err != nil {
		return postgresql.WALEnd{}, err
	}
	if valid {
		end.Position = recorded
	}
	return end, nil
}

// RecoverCrash lets PostgreSQL recover the stopped data as a primary with the configuration c, and shut it down. The
// server runs in single-user mode, and so has no clients, WAL senders, archiver or background workers. progress gets
// each line of its log.
//
// RecoverCrash fails unless pg_control then shows a shutdown checkpoint that begins at or after end. It can be repeated
// after an interruption, and also adds such a checkpoint to data that is recovered already.
func (d *Dir) RecoverCrash(ctx context.Context, c conf.Config, end wal.LSN, progress func(string)) error {
	if err := d.tracker.RequireStopped("crash recovery"); err != nil {
		return err
	}
	if err := d.checkRequiredTablespaces(); err != nil {
		return err
	}
	if err := RestrictPermissions(d.layout.Parent(), d.log); err != nil {
		return err
	}
	if err := d.CleanUpAfterCrash(ctx); err != nil {
		return err
	}

	major := d.MajorVersion()
	programs := d.programs.For(major)
	server, err := programs.Path("postgres")
	if err != nil {
		return err
	}
	if server, err = filepath.Abs(server); err != nil { // with an absolute path, it gets the postmaster's environment
		return err
	}
	control, err := pgcontrol.RunControlData(ctx, programs, d.Path())
	if err != nil {
		return err
	}
	if err := d.Config().WriteForStart(c, false); err != nil {
		return err
	}

	// pg_control must keep the wal_log_hints of the old WAL, whatever c says (protocol.md K37).
	args := append([]string{"--single", "-D", d.Path()}, HintsArgs(control[hintsLabel] == "on")...)
	args = append(args, d.Config().ServerArgs(false, major)...)
	runErr := programs.Run(ctx, proc.Command{Name: server, Args: append(args, "postgres"), OnLine: progress})

	// The exit status also depends on the session that follows the recovery, and is 0 if the WAL has ended early.
	status, err := d.ReadFiles()
	if err != nil {
		return errors.Join(runErr, err)
	}
	if status.State != postgresql.ShutDown || status.Checkpoint < end {
		return cmp.Or(runErr, fmt.Errorf("crash recovery has ended at %s, before %s", status.Checkpoint, end))
	}
	return nil
}

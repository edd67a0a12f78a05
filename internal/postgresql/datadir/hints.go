package datadir

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/pgcontrol"
	"stolon/internal/postgresql/wal"
)

// hintsLabel is the label of wal_log_hints in the output of pg_controldata.
const hintsLabel = "wal_log_hints setting"

// hintsNotBegun takes the place of the position at which hints began, as long as no such position is known.
const hintsNotBegun = wal.LSN(math.MaxUint64)

// hintsHistory is what the files of stopped data show about wal_log_hints (protocol.md K37).
type hintsHistory struct {
	// wasOn is the value in the last server of the data or, for a backup, in its source.
	wasOn bool
	// since is the position from which the data has certainly been written with hints, or hintsNotBegun.
	since wal.LSN
}

// PrepareHints returns the value of wal_log_hints with which the stopped data must start, and durably records from
// which position on the data is then written with hints. It must be called before c is written.
//
// At the end of its recovery, a server copies the parameter to pg_control (XLogReportParameters in xlog.c), and
// pg_rewind takes that value for the one with which all WAL was written. So the parameter is on unless c turns it off,
// but it changes from off to on only after a clean shutdown (protocol.md K37).
func (d *Dir) PrepareHints(ctx context.Context, c conf.Config) (on bool, err error) {
	since, err := d.hintsSinceAfterStart(ctx, c)
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	if err != nil {
		d.log.Warn("cannot read whether the data was written with wal_log_hints, starting without it", zap.Error(err))
		since = hintsNotBegun
	}
	return since != hintsNotBegun, d.recordHintsSince(since)
}

// hintsSinceAfterStart returns hintsNotBegun if the data must start without hints.
func (d *Dir) hintsSinceAfterStart(ctx context.Context, c conf.Config) (wal.LSN, error) {
	if on, isSet := conf.RequestedHints(c.Parameters); isSet && !on {
		return hintsNotBegun, nil
	}
	status, err := d.ReadFiles()
	if err != nil {
		return 0, err
	}
	control, err := pgcontrol.RunControlData(ctx, d.programs, d.Path())
	if err != nil {
		return 0, err
	}
	history, err := d.readHintsHistory(status, control)
	if err != nil {
		return 0, err
	}

	mayTurnOn := wasShutDownCleanly(status) && !c.KeepsHints
	if history.since != hintsNotBegun || !(history.wasOn || mayTurnOn) {
		return history.since, nil
	}
	// A standby marks a row as committed only once its minimum recovery point has passed the commit (xact_redo_commit in
	// xact.c).
	minRecoveryPoint, err := control.MinRecoveryPoint()
	return max(status.Checkpoint, minRecoveryPoint), err
}

// wasShutDownCleanly reports whether the data needs no recovery. A primary that was stopped during its crash recovery
// has the state of a standby, but no standby.signal.
func wasShutDownCleanly(status postgresql.DataDirStatus) bool {
	isStoppedStandby := status.State == postgresql.ShutDownInRecovery && status.StandbySignal
	return !status.BackupLabel && (status.State == postgresql.ShutDown || isStoppedStandby)
}

// CheckHints fails unless the stopped data has checksums, or has been written with wal_log_hints ever since it forked
// from the source. pg_rewind requires that, but can check only the last value in pg_control (sanityChecks in
// pg_rewind.c).
func (r *Reader) CheckHints(ctx context.Context, status postgresql.DataDirStatus, source wal.Branch) error {
	control, err := pgcontrol.RunControlData(ctx, r.programs, r.Path())
	if err != nil {
		return err
	}
	if control["Data page checksum version"] != "0" {
		return nil
	}

	history, err := r.readHintsHistory(status, control)
	if err != nil {
		return err
	}
	if control[hintsLabel] != "on" || history.since == hintsNotBegun {
		return errors.New("it was written with neither data checksums nor wal_log_hints; " +
			"the latter is turned on at a start that follows a clean shutdown")
	}

	own := wal.Branch{Timeline: max(status.CheckpointTimeline, control.MinRecoveryTimeline()), Position: math.MaxUint64}
	text, err := fileutil.ReadOptional(r.pgWAL.Path(wal.HistoryFileName(own.Timeline)))
	if err != nil {
		return err
	}
	if own.History, err = wal.ParseHistory(text); err != nil {
		return err
	}
	if fork := wal.CommonEnd(own, source); fork < history.since {
		return fmt.Errorf("it has no data checksums, and is known to have wal_log_hints only since %s, "+
			"but the timelines diverged at %s", history.since, fork)
	}
	return nil
}

// readHintsHistory trusts layout.HintsFile only if the last server certainly had hints, because an operator or a keeper
// of 0.17 starts a server without updating that file.
func (r *Reader) readHintsHistory(
	status postgresql.DataDirStatus, control pgcontrol.ControlData,
) (hintsHistory, error) {
	recorded, err := r.RecordedHintsSince()
	if err != nil {
		return hintsHistory{}, err
	}
	commandLine, err := fileutil.ReadOptional(r.layout.Path(layout.OptsFile))
	if err != nil {
		return hintsHistory{}, err
	}
	onCommandLine, isOnCommandLine := conf.RequestedHints(conf.ParsePostmasterOpts(commandLine))

	// A standby's pg_control has the value of its primary (XLOG_PARAMETER_CHANGE in xlog_redo in xlog.c).
	wasOn, isCertain := control[hintsLabel] == "on", true
	switch {
	case status.BackupLabel, status.InRecovery() && commandLine == "": // a power cut can lose the command line
		wasOn = wasOn && recorded != hintsNotBegun
	case !status.InRecovery(): // a primary's pg_control has its own value
	case isOnCommandLine:
		wasOn = onCommandLine
	default: // an operator or a keeper of 0.17 has started the standby, and AdoptHints has not seen it run
		parameters, err := ConfigOf(r.Path()).Parameters()
		if err != nil {
			return hintsHistory{}, err
		}
		inFile, _ := conf.RequestedHints(parameters)
		wasOn = wasOn && inFile
		isCertain = r.isConfigUnchangedSinceStart()
	}

	if !wasOn || !isCertain {
		return hintsHistory{wasOn: wasOn, since: hintsNotBegun}, nil
	}
	return hintsHistory{wasOn: true, since: recorded}, nil
}

// isConfigUnchangedSinceStart reports whether postgresql.conf is the one with which the last postmaster has started.
func (r *Reader) isConfigUnchangedSinceStart() bool {
	config, configErr := os.Stat(r.layout.Path(layout.MainConf))
	start, startErr := os.Stat(r.layout.Path(layout.OptsFile))
	return configErr == nil && startErr == nil && !config.ModTime().After(start.ModTime())
}

// RecordedHintsSince returns the position in layout.HintsFile. It is 0 if no keeper has seen the data without hints.
func (r *Reader) RecordedHintsSince() (wal.LSN, error) {
	text, err := os.ReadFile(r.layout.Path(layout.HintsFile))
	if err != nil {
		return 0, fileutil.IgnoreNotExist(err)
	}
	if since, err := wal.ParseLSN(strings.TrimSpace(string(text))); err == nil {
		return since, nil
	}
	return hintsNotBegun, nil
}

func (d *Dir) recordHintsSince(since wal.LSN) error {
	if recorded, err := d.RecordedHintsSince(); err == nil && recorded == since {
		return nil
	}
	return fileutil.WriteDurably(d.layout.Path(layout.HintsFile), since.String()+"\n")
}

// MergeHintsSince must follow pg_rewind, which replaces layout.HintsFile by the source's, although the result has pages
// of both. own is the RecordedHintsSince from before.
func (d *Dir) MergeHintsSince(own wal.LSN) error {
	if own == hintsNotBegun { // the data has checksums, or it wouldn't have been rewound
		return nil
	}
	ofSource, err := d.RecordedHintsSince()
	if err != nil {
		return err
	}
	return d.recordHintsSince(max(own, ofSource))
}

// AdoptHints records the wal_log_hints of a running server that an operator or a keeper of 0.17 has started, and calls
// show only for such a server. No file has a standby's value once postgresql.conf is rewritten. The value is added to
// postmaster.opts, so that the next start, by whomever, replaces it.
func (d *Dir) AdoptHints(show func() (string, error)) error {
	path := d.layout.Path(layout.OptsFile)
	commandLine, err := fileutil.ReadOptional(path)
	if err != nil || commandLine == "" {
		return err
	}
	if _, isSet := conf.RequestedHints(conf.ParsePostmasterOpts(commandLine)); isSet {
		return nil
	}

	value, err := show()
	if err != nil {
		return err
	}
	on := value == "on"
	if !on {
		if err := d.recordHintsSince(hintsNotBegun); err != nil {
			return err
		}
	}
	commandLine = strings.TrimSpace(commandLine)
	for _, arg := range HintsArgs(on) {
		commandLine += ` "` + arg + `"` // as in CreateOptsFile in postmaster.c
	}
	return fileutil.WriteDurably(path, commandLine+"\n")
}

// HintsArgs returns the arguments of postgres that set wal_log_hints.
func HintsArgs(on bool) []string {
	if on {
		return []string{"-c", conf.WALLogHints + "=on"}
	}
	return []string{"-c", conf.WALLogHints + "=off"}
}

package datadir

import (
	"context"

	"go.uber.org/zap"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/pgcontrol"
)

// hintsLabel is the label of wal_log_hints in the output of pg_controldata.
const hintsLabel = "wal_log_hints setting"

// HintsAtStart returns the value of wal_log_hints with which the stopped data must start. It must be called before c is
// written.
//
// At the end of its recovery, a server copies the parameter to pg_control (XLogReportParameters in xlog.c), and
// pg_rewind takes that value for the one with which all WAL was written. So the parameter is on unless c turns it off,
// but it changes from off to on only after a clean shutdown (protocol.md K37).
func (d *Dir) HintsAtStart(ctx context.Context, c conf.Config) bool {
	if on, isSet := conf.RequestedHints(c.Parameters); isSet && !on {
		return false
	}

	allowed, err := d.mayStartWithHints(ctx, c)
	if err != nil && ctx.Err() == nil {
		d.log.Warn("cannot read whether the data was written with wal_log_hints, starting without it", zap.Error(err))
	}
	return allowed
}

func (d *Dir) mayStartWithHints(ctx context.Context, c conf.Config) (bool, error) {
	status, err := d.ReadFiles()
	if err != nil {
		return false, err
	}
	if wasShutDownCleanly(status) && !c.KeepsHints {
		return true, nil
	}

	control, err := pgcontrol.RunControlData(ctx, d.programs, d.Path())
	if err != nil {
		return false, err
	}
	return d.ranWithHints(status, control)
}

// wasShutDownCleanly reports whether the data needs no recovery. A primary that was stopped during its crash recovery
// has the state of a standby, but no standby.signal.
func wasShutDownCleanly(status postgresql.DataDirStatus) bool {
	isStoppedStandby := status.State == postgresql.ShutDownInRecovery && status.StandbySignal
	return !status.BackupLabel && (status.State == postgresql.ShutDown || isStoppedStandby)
}

// LogsHints reports whether the stopped data has checksums, or has wal_log_hints in its pg_control and has last run
// with it. pg_rewind requires that (sanityChecks in pg_rewind.c), but can check only pg_control (protocol.md K37).
func (r *Reader) LogsHints(ctx context.Context, status postgresql.DataDirStatus) (bool, error) {
	control, err := pgcontrol.RunControlData(ctx, r.programs, r.Path())
	switch {
	case err != nil:
		return false, err
	case control["Data page checksum version"] != "0":
		return true, nil
	case control[hintsLabel] != "on":
		return false, nil
	}
	return r.ranWithHints(status, control)
}

// ranWithHints reports whether wal_log_hints was on in the last server of the stopped data or, for a backup, in the
// primary that has written it.
func (r *Reader) ranWithHints(status postgresql.DataDirStatus, control pgcontrol.ControlData) (bool, error) {
	primaryHadHints := control[hintsLabel] == "on"
	if status.BackupLabel || !status.InRecovery() {
		return primaryHadHints, nil
	}

	// A standby's pg_control has the value of its primary (XLOG_PARAMETER_CHANGE in xlog_redo in xlog.c). Its own value
	// is on its last command line, unless a power cut has lost that file.
	commandLine, err := fileutil.ReadOptional(r.layout.Path(layout.OptsFile))
	if err != nil {
		return false, err
	}
	if commandLine == "" {
		return primaryHadHints, nil
	}
	if on, isSet := conf.RequestedHints(conf.ParsePostmasterOpts(commandLine)); isSet {
		return on, nil
	}

	// An operator or a keeper of 0.17 has started the standby.
	parameters, err := ConfigOf(r.Path()).Parameters()
	on, _ := conf.RequestedHints(parameters)
	return on && primaryHadHints, err
}

// HintsArgs returns the arguments of postgres that set wal_log_hints.
func HintsArgs(on bool) []string {
	if on {
		return []string{"-c", conf.WALLogHints + "=on"}
	}
	return []string{"-c", conf.WALLogHints + "=off"}
}

// Package conf renders and parses PostgreSQL's configuration: parameters, pg_hba.conf entries,
// connection strings and recovery settings. It is pure, and its output is deterministic.
//
// Start with Config. Renderer computes it from the cluster data, MainFile renders it as postgresql.conf, and
// Applied is what a running instance was given.
package conf

import "maps"

// Config is the complete configuration of an instance.
type Config struct {
	Parameters map[string]string // of postgresql.conf, values unquoted
	// Common has the cluster's values of those Parameters that this keeper has for itself, or "" for none. Copies of the
	// data get these instead.
	Common   map[string]string
	HBA      []string // lines of pg_hba.conf
	Ident    Ident
	Recovery *Recovery // nil: a primary
	// KeepsHints forbids a start to turn WALLogHints on, even after a clean shutdown (protocol.md K37). It is in no file,
	// and means nothing to a running instance.
	KeepsHints bool
	// HasNewLibraries asks for PostgreSQL's error if a start fails, because only that shows whether a preloaded library
	// is at fault. It is in no file either.
	HasNewLibraries bool
	// DropsSyncedSlots makes the start of a standby remove the slots that were synchronized from a primary.
	DropsSyncedSlots bool
}

// Passfile returns the content of UpstreamPassfileName, or "" if there is no such file.
func (c Config) Passfile() string {
	if c.Recovery == nil {
		return ""
	}
	return c.Recovery.Passfile
}

// Recovery makes an instance a standby, or lets it recover from an archive.
type Recovery struct {
	// Standby selects standby.signal instead of recovery.signal.
	Standby bool
	// PrimaryConninfo is empty for a standby that follows no server and stays read-only.
	PrimaryConninfo string
	// Passfile is the content of UpstreamPassfileName, or "" if there is no such file.
	Passfile        string
	PrimarySlotName string
	MinApplyDelay   string
	RestoreCommand  string // the user's; empty for a standby that has an upstream (protocol.md K33)
	// InstallsFetchedWAL selects FetchedWALCommand as restore_command, unless RestoreCommand is set.
	InstallsFetchedWAL bool
	// TargetTimeline is "latest", "current" or a number.
	TargetTimeline string
	// Target holds the recovery_target* parameters of a PITR by their full
	// names; nil otherwise.
	Target map[string]string
}

// Parameters returns the recovery settings as parameters. primary_conninfo and primary_slot_name are
// set even if they are empty, so that no user parameter can make a standby follow the wrong server, and so is
// restore_command for a standby that follows none. recovery_min_apply_delay keeps the user's value unless r sets it.
func (r *Recovery) Parameters() map[string]string {
	out := map[string]string{
		"primary_conninfo":  r.PrimaryConninfo,
		"primary_slot_name": r.PrimarySlotName,
	}
	if r.MinApplyDelay != "" {
		out["recovery_min_apply_delay"] = r.MinApplyDelay
	}
	if command := r.restoreCommand(); command != "" || r.PrimaryConninfo == "" {
		out[RestoreCommand] = command
	}
	if r.TargetTimeline != "" {
		out["recovery_target_timeline"] = r.TargetTimeline
	}
	if r.Target != nil {
		out["recovery_target_action"] = "promote"
		maps.Copy(out, r.Target)
	}
	return out
}

func (r *Recovery) restoreCommand() string {
	if r.RestoreCommand == "" && r.InstallsFetchedWAL {
		return FetchedWALCommand
	}
	return r.RestoreCommand
}

// namePrefix is the prefix of stolon's application names and slot names.
const namePrefix = "stolon_"

// FakeStandby is a name that no standby has. A primary that waits for it acknowledges no commit.
const FakeStandby = "stolonfakestandby"

// ApplicationName returns the application_name of the standby with this DB UID, by which
// synchronous_standby_names lists it.
func ApplicationName(dbUID string) string { return namePrefix + dbUID }

// The application names of stolon's other connections. These names never appear in synchronous_standby_names.
const (
	// KeeperApplicationName identifies the keeper's own sessions.
	KeeperApplicationName = "stolon keeper"
	// CatchUpApplicationName is that of an elected or restored standby that fetches WAL.
	CatchUpApplicationName = "stolon-catch-up"

	copyPrefix  = "copy_"
	loginPrefix = "login_"
)

// CopyApplicationName returns the application_name with which data is copied for the DB.
func CopyApplicationName(dbUID string) string { return copyPrefix + ApplicationName(dbUID) }

// LoginApplicationName returns the application_name with which the DB's keeper tests a replication login.
func LoginApplicationName(dbUID string) string { return loginPrefix + ApplicationName(dbUID) }

// SlotName returns the name of the replication slot of the standby with the DB UID, or
// of an additional slot.
func SlotName(dbUID string) string { return namePrefix + dbUID }

// DBUID returns the DB UID in an application or slot name, and false if the name is not stolon's.
func DBUID(name string) (string, bool) {
	if len(name) <= len(namePrefix) || name[:len(namePrefix)] != namePrefix {
		return "", false
	}
	return name[len(namePrefix):], true
}

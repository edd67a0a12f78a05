package conf

import (
	"fmt"
	"strings"
)

const (
	// RestoreWALFlag is the first argument with which PostgreSQL calls the keeper's program to restore a file.
	RestoreWALFlag = "--restore-wal"
	// RestoreSuspendedFile exists in pg_wal while restore_command must not run.
	RestoreSuspendedFile = "stolon_restore_suspended"
)

// A HistorySource says from where a standby gets timeline history files.
type HistorySource string

// The sources of history files.
const (
	// UpstreamOnly is for a standby that follows a DB of the cluster, whatever other timelines the archive has.
	UpstreamOnly HistorySource = "upstream"
	// AlsoArchive is for one that follows an external primary, whose successor it may know only from the archive.
	AlsoArchive HistorySource = "archive"
)

// WrapRestoreCommand returns a restore_command that runs the user's command through the keeper's program, whose path
// is given. See package walrestore. PostgreSQL would exit if the program were missing or killed, hence the "exit 1".
func WrapRestoreCommand(program, command string, history HistorySource) string {
	escape := strings.NewReplacer("%", "%%", "'", `'\''`).Replace
	return fmt.Sprintf("test ! -e pg_wal/%s && '%s' %s %%f %%p %%r '%s' %s || exit 1",
		RestoreSuspendedFile, escape(program), RestoreWALFlag, escape(command), history)
}

// IsWrappedRestoreCommand reports whether a shell's command line runs a result of WrapRestoreCommand.
func IsWrappedRestoreCommand(commandLine string) bool {
	return strings.Contains(commandLine, "test ! -e pg_wal/"+RestoreSuspendedFile)
}

// ReadsExternalArchive reports whether a shell's command line runs a result of WrapRestoreCommand for AlsoArchive.
func ReadsExternalArchive(commandLine string) bool {
	return IsWrappedRestoreCommand(commandLine) && strings.Contains(commandLine, "' "+string(AlsoArchive)+" || exit 1")
}

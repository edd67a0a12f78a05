package conf

import "strings"

// RestoreWALFlag is the first argument with which PostgreSQL calls the keeper's program to restore a file.
const RestoreWALFlag = "--restore-wal"

// WrapRestoreCommand returns a restore_command that runs the user's command through the keeper's program, whose path
// is given. See package walrestore. PostgreSQL would exit if the program were missing or killed, hence the "exit 1".
func WrapRestoreCommand(program, command string) string {
	escape := strings.NewReplacer("%", "%%", "'", `'\''`).Replace
	return "'" + escape(program) + "' " + RestoreWALFlag + " %f %p %r '" + escape(command) + "' || exit 1"
}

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

// WrapRestoreCommand returns a restore_command that runs the user's command through the keeper's program, whose path
// is given. See package walrestore. PostgreSQL would exit if the program were missing or killed, hence the "exit 1".
func WrapRestoreCommand(program, command string) string {
	escape := strings.NewReplacer("%", "%%", "'", `'\''`).Replace
	return fmt.Sprintf("test ! -e pg_wal/%s && '%s' %s %%f %%p %%r '%s' || exit 1",
		RestoreSuspendedFile, escape(program), RestoreWALFlag, escape(command))
}

package conf

import "strings"

// ArchiveCommand is the name of that parameter.
const ArchiveCommand = "archive_command"

// emptyHistoryGuard is a shell command that always succeeds, and ends the shell if it is called for an empty history
// file. It must be short: before version 16, PostgreSQL truncates the expanded command at 1023 bytes.
const emptyHistoryGuard = "case %f in *.history) if [ -f %p ] && [ ! -s %p ]; then exit 0; fi;; esac; "

// GuardArchiveCommand returns an archive_command that runs command for every file but the empty history file of a
// skipped timeline, which would replace the real one in the archive (doc/protocol.md K21). It is idempotent.
func GuardArchiveCommand(command string) string {
	return emptyHistoryGuard + strings.TrimPrefix(command, emptyHistoryGuard)
}

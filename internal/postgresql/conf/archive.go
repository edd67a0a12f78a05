package conf

import "strings"

// ArchiveCommand is the name of that parameter.
const ArchiveCommand = "archive_command"

// emptyHistoryGuard is a shell command that succeeds, and ends the shell, if it is called for an empty history file.
const emptyHistoryGuard = "case %f in *.history) test -f %p && test ! -s %p && exit 0;; esac; "

// GuardArchiveCommand returns an archive_command that runs command for every file but the empty history file of a
// skipped timeline, which would replace the real one in the archive (doc/protocol.md K21). It is idempotent.
func GuardArchiveCommand(command string) string {
	return emptyHistoryGuard + strings.TrimPrefix(command, emptyHistoryGuard)
}

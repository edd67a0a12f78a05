package postgresql

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"go.uber.org/zap"
)

// Restore has the shell command restore a backup into the data directory. %d in the
// command is the data directory, %% is %. progress is told lines worth logging. What an
// interrupted attempt has left is removed. Anything else that is there was put there by an
// operator since, and is set aside.
func (i *Instance) Restore(ctx context.Context, command string, progress func(string)) error {
	if name, err := i.SetAside(ctx, ""); err != nil {
		return err
	} else if name != "" {
		i.log.Warn("there was data where a backup is to be restored, and it was set aside", zap.String("directory", i.beside(name)))
	}
	if err := i.markIncomplete(); err != nil {
		return err
	}
	if err := i.runRestoreCommand(ctx, command, progress); err != nil {
		// Data that is there later is an operator's.
		return errors.Join(err, i.remove(ctx, i.o.DataDir), i.markComplete())
	}
	return i.markComplete()
}

// restoreVariable is set in the environment of a restore command, to the data directory. All
// processes that the command starts inherit it.
const restoreVariable = "STOLON_RESTORES"

// TerminateRestore ends the processes of a restore command whose keeper was killed. The shell ends
// with its keeper, but what it has started goes on, and would write into the data that is made
// next, or is in use by then. Call it before anything else is done with the data directory.
func (i *Instance) TerminateRestore(ctx context.Context) error {
	if !exists(i.incompleteFile()) {
		return nil // none was interrupted
	}
	left, err := processes(i.isRestoring)
	if err != nil || len(left) == 0 {
		return err
	}
	i.log.Warn("ending the restore command of a keeper that was killed", zap.Ints("processes", left))
	return endProcesses(ctx, i.isRestoring)
}

// isRestoring reports whether the process is one of a restore command for this data directory.
func (i *Instance) isRestoring(pid int) bool {
	env, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "environ"))
	return err == nil && slices.Contains(strings.Split(string(env), "\x00"), restoreVariable+"="+i.o.DataDir)
}

// runRestoreCommand has the command restore into the empty data directory.
func (i *Instance) runRestoreCommand(ctx context.Context, command string, progress func(string)) error {
	var told time.Time
	if err := i.run(ctx, program{
		name: "/bin/sh",
		args: []string{"-c", expandCommand(command, i.o.DataDir)},
		env:  []string{restoreVariable + "=" + i.o.DataDir},
		line: func(line string) {
			if progress != nil && time.Since(told) >= progressEvery {
				told = time.Now()
				progress(line)
			}
		},
	}); err != nil {
		return err
	}
	// What the server of the backup was started with is of another place.
	if err := removeFile(filepath.Join(i.o.DataDir, optsFile)); err != nil {
		return err
	}
	// PostgreSQL refuses a directory that others can read.
	if err := os.Chmod(i.o.DataDir, 0o700); err != nil {
		return err
	}
	complete, err := initialized(i.o.DataDir)
	if err != nil {
		return err
	}
	if !complete {
		return fmt.Errorf("it ended well, but %s is no complete data directory", i.o.DataDir)
	}
	return nil
}

// expandCommand replaces %d in the command by the data directory and %% by %. The
// directory stays one word for the shell, whatever is in its name, whether the command
// quotes %d or not.
func expandCommand(command, dir string) string {
	var out strings.Builder
	var quote byte // that the shell is within; 0: none
	for i := 0; i < len(command); i++ {
		c := command[i]
		switch {
		case c == '%' && strings.HasPrefix(command[i+1:], "d"):
			out.WriteString(shellWord(dir, quote))
			i++
		case c == '%' && strings.HasPrefix(command[i+1:], "%"):
			out.WriteByte('%')
			i++
		case c == '\\' && quote != '\'' && i+1 < len(command) && command[i+1] != '%':
			out.WriteString(command[i : i+2])
			i++
		default:
			if c == quote {
				quote = 0
			} else if quote == 0 && (c == '\'' || c == '"') {
				quote = c
			}
			out.WriteByte(c)
		}
	}
	return out.String()
}

// shellWord returns s written such that the shell reads it unchanged within the given
// quotes, 0 for none.
func shellWord(s string, quote byte) string {
	switch {
	case quote == '"':
		return strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`").Replace(s)
	case quote == 0 && !strings.ContainsFunc(s, func(r rune) bool {
		return !strings.ContainsRune("/._-+,:@%=", r) && !unicode.IsLetter(r) && !unicode.IsDigit(r)
	}):
		return s
	}
	s = strings.ReplaceAll(s, "'", `'\''`)
	if quote == '\'' {
		return s
	}
	return "'" + s + "'"
}

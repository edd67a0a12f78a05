package provision

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode"

	"go.uber.org/zap"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/proc"
)

// restoreVariable is set to the data directory in the environment of a restore command. The variable identifies all
// processes that the command starts.
const restoreVariable = "STOLON_RESTORES"

// RestoreBackup runs a shell command that restores a backup into the data directory. In the command, %d
// stands for the data directory and %% for %. progress gets each line of its output.
//
// The remains of an interrupted attempt are removed. Any other data was put there by an operator,
// and is set aside.
//
// The result has a recovery.signal, which PostgreSQL removes at the end of its recovery. So the data itself shows
// whether recovery has finished, even if the keeper is killed.
func (p *Provisioner) RestoreBackup(ctx context.Context, command string, progress func(string)) error {
	name, err := p.SetAside(ctx, "")
	if err != nil {
		return err
	}
	if name != "" {
		p.log.Warn("the restore's target directory contained data, which was set aside",
			zap.String("directory", p.layout.Sibling(name)))
	}

	if err := p.layout.MarkIncomplete(); err != nil {
		return err
	}
	if err = p.runRestore(ctx, command, progress); err == nil {
		err = p.external.MoveWAL(ctx)
	}
	if err != nil {
		return errors.Join(err, p.discardIncomplete(ctx))
	}
	if err := fileutil.WriteFile(p.layout.Path(layout.RecoverySignal), ""); err != nil {
		return err
	}
	if err := p.external.Sync(ctx); err != nil {
		return err
	}
	return p.layout.MarkComplete()
}

func (p *Provisioner) runRestore(ctx context.Context, command string, progress func(string)) error {
	c := proc.Shell(expandCommand(command, p.dir.Path()))
	c.Env = []string{restoreEnv(p.dir.Path())}
	c.OnLine = progress
	if err := p.programs.Run(ctx, c); err != nil {
		return err
	}

	// The command line of the server that was backed up doesn't apply here.
	if err := fileutil.RemoveFile(p.layout.Path(layout.OptsFile)); err != nil {
		return err
	}
	// PostgreSQL refuses a data directory that others can read.
	if err := os.Chmod(p.dir.Path(), 0o700); err != nil {
		return err
	}

	complete, err := layout.IsComplete(p.dir.Path())
	if err != nil {
		return err
	}
	if !complete {
		return fmt.Errorf("it succeeded, but %s is not a complete data directory", p.dir.Path())
	}
	return nil
}

func restoreEnv(dataDir string) string { return restoreVariable + "=" + dataDir }

// TerminateRestore terminates the processes of a restore command whose keeper was killed. The shell dies with the
// keeper, but its children would continue to write into the next data directory. Call TerminateRestore before any other
// method that writes.
func (p *Provisioner) TerminateRestore(ctx context.Context) error {
	if !fileutil.Exists(p.layout.IncompleteMarker()) {
		return nil // no restore was interrupted
	}
	restoring := proc.WithEnv(restoreEnv(p.dir.Path()))
	pids, err := restoring.List()
	if err != nil || len(pids) == 0 {
		return err
	}
	p.log.Warn("terminating the restore command of a keeper that was killed", zap.Ints("processes", pids))
	return restoring.Terminate(ctx)
}

// expandCommand replaces %d in a shell command with dir, and %% with %. The directory stays one
// word for the shell, whatever its name is and whether or not the command quotes %d.
func expandCommand(command, dir string) string {
	var out strings.Builder
	var quote byte // the open quote, or 0
	for i := 0; i < len(command); i++ {
		c, rest := command[i], command[i+1:]
		isEscape := c == '\\' && quote != '\'' && rest != ""
		switch {
		case c == '%' && strings.HasPrefix(rest, "d"):
			out.WriteString(shellWord(dir, quote))
			i++
		case c == '%' && strings.HasPrefix(rest, "%"):
			out.WriteByte('%')
			i++
		case isEscape && rest[0] != '%':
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

// shellWord escapes s so that the shell reads it unchanged inside the given quote, or outside of
// quotes for 0.
func shellWord(s string, quote byte) string {
	needsQuoting := func(r rune) bool {
		return !strings.ContainsRune("/._-+,:@%=", r) && !unicode.IsLetter(r) && !unicode.IsDigit(r)
	}
	switch {
	case quote == '"':
		return strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`").Replace(s)
	case quote == 0 && !strings.ContainsFunc(s, needsQuoting):
		return s
	}

	s = strings.ReplaceAll(s, "'", `'\''`)
	if quote == '\'' {
		return s
	}
	return "'" + s + "'"
}

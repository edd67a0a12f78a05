package ctl

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/status"
	"stolon/internal/store"
)

// env is what all commands share during one run of stolonctl.
type env struct {
	System
	flags daemon.CommonFlags
	store *store.Client // set by withStore

	// configFileHint says why System.ConfigFile was not read although it exists. Otherwise it is "".
	configFileHint string

	// forcesSpec is the --force of the commands that change the spec.
	forcesSpec bool
	// yes and dryRun are --yes and --dry-run, which control runPlan. A command defines those that it supports.
	yes    bool
	dryRun bool
}

// runFunc is the type of cobra.Command.RunE.
type runFunc = func(cmd *cobra.Command, args []string) error

// withStore returns a runFunc that resolves the global flags, checks the number of arguments, opens the store, and
// calls run.
func (e *env) withStore(maxArgs int, run func(e *env, args []string) error) runFunc {
	return func(cmd *cobra.Command, args []string) error {
		if err := e.resolveFlags(cmd.Root().PersistentFlags()); err != nil {
			return err
		}
		if len(args) > maxArgs {
			return fmt.Errorf("too many arguments: %q", args[maxArgs:])
		}

		client, err := e.OpenStore(&e.flags)
		if err != nil {
			return &openError{withPermissionHint(err)}
		}
		defer func() { _ = client.Close() }() // the command's result is known by then
		e.store = client
		return run(e, args)
	}
}

// withPermissionHint adds advice to the error of a user who can't read the credentials for the store.
func withPermissionHint(err error) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return fmt.Errorf("%w\nRun stolonctl with sudo, or give it credentials for the store that your user can read", err)
}

// openError reports that the store's client could not be created.
type openError struct{ error }

func (e *openError) Unwrap() error { return e.error }

// requestTimeout limits a few consecutive requests to the store, so that no command hangs if the store is down.
func (e *env) requestTimeout() time.Duration { return 4 * e.flags.Timeout }

// requestContext returns a context that ends after requestTimeout. It must not span a prompt.
func (e *env) requestContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), e.requestTimeout())
}

// printf writes a command's output to standard output. Run reports a failed write.
func (e *env) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(e.Stdout, format, args...)
}

// notef writes progress and notices to standard error.
func (e *env) notef(format string, args ...any) {
	_, _ = fmt.Fprintf(e.Stderr, format, args...)
}

// warnf writes a line with a warning to standard error.
func (e *env) warnf(format string, args ...any) {
	e.notef("WARNING: %s\n", fmt.Sprintf(format, args...))
}

// isTerminal reports whether standard output is a terminal.
func (e *env) isTerminal() bool {
	_, ok := e.Terminal()
	return ok
}

// isInteractive reports whether a user at a terminal can answer a prompt.
func (e *env) isInteractive() bool {
	if f, ok := e.Stdin.(*os.File); ok && !term.IsTerminal(int(f.Fd())) {
		return false
	}
	return e.isTerminal()
}

// style returns the style of human-readable output.
func (e *env) style() status.Style {
	width, terminal := e.Terminal()
	colorDisabled := e.Getenv("NO_COLOR") != "" || e.Getenv("TERM") == "dumb"
	return status.Style{Width: max(width, 80), Color: terminal && !colorDisabled}
}

// signed returns the history entry with the current time and user.
func (e *env) signed(entry cluster.HistoryEntry) cluster.HistoryEntry {
	entry.Time = e.Now()
	entry.By = e.User()
	return entry
}

// keeperArg returns the UID of the keeper that is a command's only argument.
func keeperArg(args []string) (string, error) {
	if len(args) == 0 {
		return "", errors.New(`keeper uid required; "stolonctl status" lists the keepers`)
	}
	return args[0], nil
}

// checkTextOrJSON validates the flag --format of commands that have these two formats.
func checkTextOrJSON(format string) error {
	if format != "text" && format != "json" {
		return fmt.Errorf("unknown format %q (--format); use text or json", format)
	}
	return nil
}

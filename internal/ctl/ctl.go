// Package ctl implements stolonctl. Its commands show what the store holds, and write the operator's changes and
// operations to the store. The leading sentinel and the keepers execute them.
//
// Start with Run. Each command has a file of its name, with a constructor and a run function; files with
// that name as a prefix belong to it. To add a command, write such a file and list it in newRootCommand.
//
// Commands share an env (env.go). A command that changes the cluster describes the change as an actionPlan, which
// runPlan prints, confirms and applies. If a daemon must make the change, execute submits a cluster.Operation and waits
// for its result (runner.go). A command that waits for any other condition uses poll or a watch.
//
// Scripts that were written for stolon 0.17 parse some messages. Those are marked "as in 0.17" and must not change.
// The commands that 0.17 had print nothing else to standard output, so their effects and results go to standard error.
package ctl

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/store"
)

// envPrefix is the prefix of the environment variables that set flags.
const envPrefix = "STOLONCTL"

// Run runs stolonctl with the arguments args and returns its exit code.
func Run(args []string, sys System) int {
	stdout := &checkedWriter{w: sys.Stdout}
	sys.Stdout = stdout
	e := &env{System: sys}

	root := newRootCommand(e)
	daemon.PrepareCommand(root, envPrefix, args, e.Stdout, e.Stderr)
	warnAboutUnknownVariables(e, root)
	err := daemon.FlagsFromEnv(root.PersistentFlags(), envPrefix, e.Getenv)
	if err == nil {
		err = root.Execute()
	}
	if err == nil && stdout.err != nil {
		err = fmt.Errorf("cannot write the output: %w", stdout.err)
	}
	if err == nil {
		return 0
	}

	exit := exitOf(err)
	if exit.err != nil {
		e.notef("%v\n", exit.err)
	}
	return exit.code
}

// warnAboutUnknownVariables prints the names of the variables with envPrefix that stolonctl doesn't read.
func warnAboutUnknownVariables(e *env, root *cobra.Command) {
	names := daemon.UnknownVariables(root.PersistentFlags(), envPrefix, e.Environ)
	names = slices.DeleteFunc(names, func(name string) bool { return name == statusFormatVariable })
	if len(names) > 0 {
		e.warnf("unknown environment variables are ignored: %s; only the global flags can be set in the environment",
			cluster.Printable(strings.Join(names, ", ")))
	}
}

// exitUnknown is the exit code of a command that has submitted a change, and can't tell whether it takes effect.
const exitUnknown = 3

// exitCommitsWait is the exit code of a command at whose timeout commits wait for a synchronous standby.
const exitCommitsWait = 4

// exitOf returns the message and the exit code for a command's error.
func exitOf(err error) *exitError {
	if exit, ok := errors.AsType[*exitError](err); ok {
		return exit
	}
	if errors.Is(err, errCommitsWait) {
		return &exitError{code: exitCommitsWait, err: err}
	}
	// Only the inner error is printed, because the errors that wrap it would say that the command has failed.
	if unknown, ok := errors.AsType[*store.UnknownOutcomeError](err); ok {
		return &exitError{code: exitUnknown, err: fmt.Errorf("the outcome is unknown: %w\n"+
			`The change may take effect, or have done so. See "stolonctl status" before you repeat the command`, unknown)}
	}
	return &exitError{code: 1, err: err}
}

func newRootCommand(e *env) *cobra.Command {
	root := newCommandGroup(&cobra.Command{
		Use:   "stolonctl",
		Short: "administer a stolon cluster",
		Example: examples(
			"export STOLONCTL_CLUSTER_NAME=prod STOLONCTL_STORE_BACKEND=etcdv3 "+
				"STOLONCTL_STORE_ENDPOINTS=http://10.0.0.9:2379",
			"stolonctl status",
		),
	})
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return legacyError(fmt.Sprintf("Error: %v\nRun '%s --help' for usage.", err, cmd.CommandPath()))
	})
	e.flags.Add(root.PersistentFlags())
	e.flags.AddCtl(root.PersistentFlags())
	completeFlag(root, "store-backend", fixedValues("etcdv3", "consul", "kubernetes"))
	completeFlag(root, "log-level", fixedValues("debug", "info", "warn", "error"))

	addSection(root, "Inspect the cluster:",
		newStatusCommand(e),
		newWaitCommand(e),
		newDoctorCommand(e),
		newHistoryCommand(e),
		newReportCommand(e),
	)
	addSection(root, "Configure it:",
		newInitCommand(e),
		newSpecCommand(e),
		newEditCommand(e),
		newUpdateCommand(e),
	)
	addSection(root, "Change its master:",
		newSwitchoverCommand(e),
		newFailKeeperCommand(e),
		newDrillCommand(e),
		newDemoteCommand(e),
		newPromoteCommand(e),
	)
	addSection(root, "Maintain it:",
		newPauseCommand(e),
		newResumeCommand(e),
		newReloadCommand(e),
		newRestartCommand(e),
		newReinitCommand(e),
		newRemoveKeeperCommand(e),
		newUpgradeCommand(e),
	)
	root.AddCommand(
		newClusterDataCommand(e),
		newCompletionCommand(e),
		newRegisterCommand(e),
		newVersionCommand(e),
	)
	return root
}

// addSection adds commands that the help lists under a heading.
func addSection(root *cobra.Command, heading string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: heading, Title: heading})
	for _, cmd := range commands {
		cmd.GroupID = heading
	}
	root.AddCommand(commands...)
}

// newCommandGroup makes cmd a command that only has subcommands: it prints its help, and rejects any argument.
func newCommandGroup(cmd *cobra.Command) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	cmd.SuggestionsMinimumDistance = 2 // despite its name, the maximum edit distance
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		suggestion := ""
		if names := slices.Compact(cmd.SuggestionsFor(args[0])); len(names) > 0 {
			suggestion = fmt.Sprintf("\nDid you mean %s?", strings.Join(names, " or "))
		}
		return legacyError(fmt.Sprintf("Error: unknown command %[1]q for %[2]q%[3]s\nRun '%[2]s --help' for usage.",
			args[0], cmd.CommandPath(), suggestion))
	}
	return cmd
}

// examples formats command lines for cobra.Command.Example.
func examples(lines ...string) string {
	return "  " + strings.Join(lines, "\n  ")
}

// legacyError is a message as in 0.17, whose capitals and punctuation don't follow Go's conventions.
type legacyError string

func (e legacyError) Error() string { return string(e) }

// exitError ends the program with an exit code. If err is nil, nothing is printed.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return fmt.Sprintf("exit code %d: %v", e.code, e.err) }
func (e *exitError) Unwrap() error { return e.err }

// checkedWriter records the first failed write, such as to a full disk. Otherwise a truncated backup of the cluster
// data would look complete.
type checkedWriter struct {
	w   io.Writer
	err error
}

func (c *checkedWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	if c.err == nil {
		c.err = err
	}
	return n, err
}

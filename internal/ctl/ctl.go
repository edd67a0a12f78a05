// Package ctl implements stolonctl, which administers a cluster. It shows what is in the store, and writes the
// operator's requests there, which the leading sentinel carries out. Each subcommand has its own
// file.
package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/event"
	"stolon/internal/flagutil"
	"stolon/internal/store"
	"stolon/internal/version"
)

// Main runs stolonctl with the arguments args and returns its exit code.
func Main(args []string) int {
	return run(args, world{
		getenv: os.Getenv, editor: func(file string) error { return openEditor(os.Getenv, file) }, stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, newUID: daemon.NewUID, user: userAndHost, now: time.Now,
		open: (*flagutil.Common).Open, signals: func() (context.Context, func()) { return daemon.Context(func() { os.Exit(1) }) },
		terminal: func() (int, bool) {
			width, _, err := term.GetSize(int(os.Stdout.Fd()))
			return width, err == nil
		},
	})
}

// world is everything outside the program that commands use, so that tests can replace it.
type world struct {
	getenv         func(string) string
	editor         func(file string) error // opens the file in the user's editor
	stdin          io.Reader
	stdout, stderr io.Writer
	newUID         func() string
	user           func() string // who runs this, and where
	now            func() time.Time
	open           func(*flagutil.Common) (*store.Client, error)
	signals        func() (ctx context.Context, restore func()) // see daemon.Context
	terminal       func() (width int, is bool)                  // of stdout; nil if stdout is never one
}

// ctl is the state of one call of stolonctl.
type ctl struct {
	world
	flagutil.Common
}

// run runs the command and returns the exit code. It prints errors as plain text.
func run(args []string, w world) int {
	out := &output{Writer: w.stdout}
	w.stdout = out
	c := &ctl{world: w}
	root := c.root()
	flagutil.Prepare(root, "STOLONCTL", args, w.stdout, w.stderr)
	err := flagutil.FromEnv(root.PersistentFlags(), "STOLONCTL", w.getenv)
	if err == nil {
		err = root.Execute()
	}
	if err == nil && out.err != nil {
		err = fmt.Errorf("cannot write the output: %w", out.err)
	}
	if err == nil {
		return 0
	}
	code := 1
	if exit := (*exitError)(nil); errors.As(err, &exit) {
		code, err = exit.code, exit.error
	}
	if err != nil {
		fmt.Fprintln(w.stderr, err)
	}
	return code
}

// output remembers a failed write, such as to a full disk. Otherwise a truncated backup of the
// cluster data would look complete.
type output struct {
	io.Writer
	err error
}

func (o *output) Write(b []byte) (int, error) {
	n, err := o.Writer.Write(b)
	if o.err == nil {
		o.err = err
	}
	return n, err
}

func (c *ctl) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "stolonctl",
		Short: "administer a stolon cluster",
		Args:  knownCommand,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.AddCommand(c.pause(), c.resume(), c.restart(), c.reload(), c.reinit(), c.drill())
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return fmt.Errorf("Error: %w\n%s", err, strings.TrimSpace(cmd.UsageString())) // 0.17's words
	})
	c.Add(root.PersistentFlags())
	c.AddCtl(root.PersistentFlags())
	root.AddCommand(c.status(), c.spec(), c.update(), c.edit(), c.init(), c.promote(), c.failkeeper(), c.switchover(), c.removekeeper(), c.history(), c.doctor(), c.report(), c.clusterdata(), c.register(), c.completion(), c.version())
	addExamples(root)
	completes(root)
	return root
}

// knownCommand returns an error for an unknown subcommand.
func knownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	did := ""
	if names := cmd.SuggestionsFor(args[0]); len(names) > 0 {
		did = fmt.Sprintf("\nDid you mean %s?", strings.Join(names, " or "))
	}
	return fmt.Errorf("Error: unknown command %[1]q for %[2]q%[3]s\nRun '%[2]s --help' for usage.", args[0], cmd.CommandPath(), did) // 0.17's words
}

// with returns the RunE function of a command: it checks the flags for the store and the number
// of arguments, opens the store and calls do.
func (c *ctl) with(most int, do func(st *store.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(_ *cobra.Command, args []string) error {
		if err := c.Check(); err != nil {
			return err
		}
		if err := tooMany(args, most); err != nil {
			return err
		}
		st, err := c.open(&c.Common)
		if err != nil {
			return &openError{err}
		}
		defer st.Close()
		return do(st, args)
	}
}

// openError reports that the store client could not be created, before any request.
type openError struct{ error }

func (e *openError) Unwrap() error { return e.error }

// request returns a context for a few requests to the store, so that no command hangs if the
// store is down. Don't use it while the user is being asked.
func (c *ctl) request() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), 4*c.StoreTimeout)
}

// read returns the cluster data, nil if there is none, and its revision.
func (c *ctl) read(st *store.Client) (*cluster.ClusterData, int64, error) {
	ctx, cancel := c.request()
	defer cancel()
	cd, rev, err := st.ClusterData(ctx)
	if err != nil {
		return nil, 0, cannotGet(err)
	}
	return cd, rev, nil
}

// cannotGet returns why the cluster data can't be read and, if it is damaged, how to repair it.
func cannotGet(err error) error {
	if _, ok := errors.AsType[*cluster.FormatError](err); ok {
		return &unusableError{fmt.Errorf("%w; %s", err, cluster.Repair(err))}
	}
	if errors.Is(err, store.ErrUndecodable) {
		return fmt.Errorf("cannot get cluster data: %w; %s", err, cluster.Repair(err))
	}
	return fmt.Errorf("cannot get cluster data: %w", err)
}

// unusableError reports that the store has no usable cluster data. The text begins with 0.17's
// words, because scripts look at the beginning of the line to decide whether to run "stolonctl
// init".
type unusableError struct{ error }

func (e *unusableError) Unwrap() error { return e.error }

// present is the cluster data that a command replaces. It may be damaged, because replacing it is
// the repair.
type present struct {
	data   *cluster.ClusterData // nil if there is none, or if it can't be read
	exists bool
	damage error // why it can't be read; nil if it can
}

// present reads the cluster data that is to be replaced.
func (c *ctl) present(st *store.Client) (present, error) {
	ctx, cancel := c.request()
	defer cancel()
	cd, rev, err := st.ClusterData(ctx)
	if err != nil && rev == 0 {
		return present{}, cannotGet(err)
	}
	return present{data: cd, exists: cd != nil || err != nil, damage: err}, nil
}

// warn prints what will be lost.
func (p present) warn(c *ctl) {
	if !p.exists {
		return
	}
	fmt.Fprintln(c.stdout, "WARNING: The current cluster data will be removed")
	if p.damage != nil {
		fmt.Fprintf(c.stdout, "WARNING: It can't be read: %v\n", p.damage)
	}
}

// noData reports that the store has no cluster data.
func (c *ctl) noData() error {
	scope := "--store-prefix"
	if c.StoreBackend == "kubernetes" {
		scope = "--kube-namespace"
	}
	return &unusableError{fmt.Errorf(`nil cluster data: <nil>; cluster %q has no cluster data in this store, check --cluster-name and %s or run "stolonctl init"`, c.ClusterName, scope)}
}

// usable returns why no command can work with the cluster data, and what to do; nil if it is
// valid.
func (c *ctl) usable(cd *cluster.ClusterData) error {
	switch {
	case cd == nil:
		return c.noData()
	case cd.Cluster == nil || cd.Cluster.Spec == nil:
		return errors.New(`no cluster spec available; run "stolonctl init"`)
	}
	if err := cd.Validate(); err != nil {
		return &unusableError{fmt.Errorf("%w; %s", err, cluster.Repair(err))}
	}
	return nil
}

// change edits the cluster data and writes it back. If another process has written in between, it
// starts again. did returns the entry for the history.
func (c *ctl) change(st *store.Client, edit func(*cluster.ClusterData) error, did func() cluster.HistoryEntry) error {
	ctx, cancel := c.request()
	defer cancel()
	read, refused := false, false // whether the data was read, and whether the edit was refused
	err := st.Update(ctx, func(cd *cluster.ClusterData) error {
		read = true
		err := c.usable(cd)
		if err == nil {
			err = edit(cd)
		}
		if err == nil {
			err = cd.Validate() // otherwise every process would refuse the data
		}
		refused = err != nil
		return err
	}, func() cluster.HistoryEntry { return c.signed(did()) })
	switch {
	case err == nil || refused:
		return err
	case !read:
		return cannotGet(err)
	}
	return fmt.Errorf("cannot update cluster data: %w", err)
}

// recordAct adds a request to a keeper to the history. The request itself changes no cluster
// data.
func (c *ctl) recordAct(st *store.Client, what event.Code, keeper string) error {
	return c.change(st, func(*cluster.ClusterData) error { return nil }, func() cluster.HistoryEntry {
		return cluster.HistoryEntry{What: what, Keeper: keeper}
	})
}

func (c *ctl) version() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "print the version",
		Run: func(*cobra.Command, []string) {
			fmt.Fprintf(c.stdout, "stolonctl version %s\n", version.String())
		},
	}
}

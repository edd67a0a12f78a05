package ctl

import (
	"cmp"
	"context"
	"io"
	"os"
	"os/exec"
	"os/user"
	"time"

	"golang.org/x/term"

	"stolon/internal/daemon"
	"stolon/internal/store"
)

// System is everything outside the program that commands use. Tests replace it.
type System struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Terminal returns the width of the terminal on Stdout, and whether there is one.
	Terminal func() (width int, ok bool)
	Getenv   func(name string) string
	// Environ has all environment variables, as NAME=value.
	Environ []string
	// ConfigFile is the environment file that applies if nothing else names a cluster or a store. It need not exist.
	ConfigFile string
	// Edit opens the file in the user's editor and waits until that exits.
	Edit func(file string) error
	// User returns who runs the command and where, for the history.
	User      func() string
	Now       func() time.Time
	NewUID    func() string
	OpenStore func(*daemon.CommonFlags) (*store.Client, error)
	// Signals returns a context that SIGINT and SIGTERM cancel. Before the call and after stop, these signals end the
	// process.
	Signals func() (ctx context.Context, stop func())
}

// HostSystem returns the System of this process.
func HostSystem() System {
	return System{
		Stdin:  os.Stdin,
		Stdout: os.Stdout,
		Stderr: os.Stderr,
		Terminal: func() (int, bool) {
			width, _, err := term.GetSize(int(os.Stdout.Fd()))
			return width, err == nil
		},
		Getenv:     os.Getenv,
		Environ:    os.Environ(),
		ConfigFile: packagesConfigFile,
		Edit:       func(file string) error { return runEditor(os.Getenv, file) },
		User:       userAndHost,
		Now:        time.Now,
		NewUID:     daemon.NewUID,
		OpenStore:  func(f *daemon.CommonFlags) (*store.Client, error) { return f.Open(nil) },
		Signals:    func() (context.Context, func()) { return daemon.Context(func() { os.Exit(1) }) },
	}
}

// runEditor opens the file in the editor that the environment names, and waits until that exits.
func runEditor(getenv func(string) string, file string) error {
	editor := cmp.Or(getenv("VISUAL"), getenv("EDITOR"), "vi")
	cmd := exec.Command("sh", "-c", editor+` "$1"`, editor, file) // the variable may contain arguments
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd.Run()
}

// userAndHost returns a name such as "ann@db1". Under sudo, the user is the one who ran sudo.
func userAndHost() string {
	name := os.Getenv("SUDO_USER")
	if u, err := user.Current(); name == "" && err == nil {
		name = u.Username
	}
	host, _ := os.Hostname() // "" if unknown
	return cmp.Or(name, "?") + "@" + cmp.Or(host, "?")
}

package proc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/conf"
)

// SecretPath is where a command finds Command.Secret: its first descriptor after the standard ones.
const SecretPath = "/proc/self/fd/3"

// NoHugePages is a parameter for the servers that run only briefly, without the user's parameters. By default they
// would map huge pages, and die of SIGBUS in a container that may use none of its machine's.
const NoHugePages = "huge_pages=off"

// outputTimeout is how long Run waits for the output of processes that a command leaves behind.
const outputTimeout = 5 * time.Second

// Command is a program that runs to completion.
type Command struct {
	// Name is the name of one of PostgreSQL's programs, or an absolute path.
	Name string
	// Major selects the programs, as in Runner.For.
	Major int
	Args  []string
	// Secret is the content of the file SecretPath, which exists only in memory and only for this
	// command.
	Secret string
	Stdin  string
	Dir    string       // working directory; the keeper's if empty
	Env    []string     // added to the inherited environment
	OnLine func(string) // called with each line of output; optional
}

// Shell returns the command that runs a user's shell script.
func Shell(script string) Command { return Command{Name: "/bin/sh", Args: []string{"-c", script}} }

// Runner runs the programs of a PostgreSQL installation, or of the selected one of two. Its methods
// may be called concurrently.
type Runner struct {
	binDir  string
	version atomic.Pointer[version] // nil until it is known

	other    *Runner      // the second installation, whose version is always known, or nil
	selected atomic.Int64 // the major version of the data
}

type version struct{ major, minor int }

// NewRunner returns a Runner for the programs in binDir, or in $PATH if binDir is empty.
func NewRunner(binDir string) *Runner { return &Runner{binDir: binDir} }

// AddInstallation makes the programs in binDir available to For and Select. It must precede all other calls.
func (r *Runner) AddInstallation(ctx context.Context, binDir string) error {
	other := NewRunner(binDir)
	if _, _, err := other.Version(ctx); err != nil {
		return err
	}
	_, _, err := r.Version(ctx)
	r.other = other
	return err
}

// HasSecond reports whether an installation has been added.
func (r *Runner) HasSecond() bool { return r.other != nil }

// Select makes all methods use the programs of the data's major version, if they are installed. The version 0 leaves
// the selection unchanged, so that it remains in effect while the data directory is being replaced.
func (r *Runner) Select(major int) {
	if major != 0 {
		r.selected.Store(int64(major))
	}
}

// For returns a Runner for the installation of a major version. If major is 0, the selected version applies. If both
// installations have the version, or neither has, For returns the first installation.
func (r *Runner) For(major int) *Runner {
	if r.other == nil {
		return r
	}
	major = cmp.Or(major, int(r.selected.Load()))
	if major == r.other.version.Load().major && major != r.version.Load().major {
		return r.other
	}
	first := NewRunner(r.binDir)
	first.version.Store(r.version.Load())
	return first
}

// Has reports whether an installation is known to have that major version.
func (r *Runner) Has(major int) bool {
	v := r.For(major).version.Load()
	return v != nil && v.major == major
}

// Path returns the path of one of PostgreSQL's programs. An absolute path is returned unchanged.
func (r *Runner) Path(name string) (string, error) {
	if filepath.IsAbs(name) {
		return name, nil
	}
	r = r.For(0)
	if r.binDir == "" {
		path, err := exec.LookPath(name)
		if err != nil {
			return "", fmt.Errorf("PostgreSQL's programs are not in $PATH (set --pg-bin-path): %w", err)
		}
		return path, nil
	}

	path := filepath.Join(r.binDir, name)
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("PostgreSQL's programs are not in %s (--pg-bin-path): %w", r.binDir, err)
	}
	return path, nil
}

// Version returns the version of the programs. The first successful result is cached; see RefreshMinorVersion.
func (r *Runner) Version(ctx context.Context) (major, minor int, err error) {
	v := r.For(0).version.Load()
	if v == nil {
		if v, err = r.For(0).readVersion(ctx); err != nil {
			return 0, 0, err
		}
		r.version.Store(v)
	}
	return v.major, v.minor, nil
}

// RefreshMinorVersion makes Version return a minor release that has been installed since. The cached version stays if
// the programs can't be run, as in the middle of an update. It also stays if they now have another major version,
// because callers rely on that to be the running server's.
func (r *Runner) RefreshMinorVersion(ctx context.Context) {
	if r.other != nil {
		r.other.RefreshMinorVersion(ctx)
	}
	known := r.version.Load()
	if v, err := NewRunner(r.binDir).readVersion(ctx); err == nil && known != nil && v.major == known.major {
		r.version.Store(v)
	}
}

// readVersion runs the server program to get its version.
func (r *Runner) readVersion(ctx context.Context) (*version, error) {
	path, err := r.Path("postgres")
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, path, "-V")
	cmd.Env = utilityEnvironment()
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("run %s -V: %w", path, err)
	}

	major, minor, err := conf.ParseVersion(string(out))
	if err != nil {
		return nil, err
	}
	return &version{major, minor}, nil
}

// Run runs a command and waits for it. The error includes the last lines of its output. When ctx
// ends, the command's process group is killed. The command is also killed if the keeper dies.
func (r *Runner) Run(ctx context.Context, c Command) error {
	path, err := r.For(c.Major).Path(c.Name)
	if err != nil {
		return err
	}

	output := &LineWriter{OnLine: c.OnLine}
	cmd := exec.CommandContext(ctx, path, c.Args...)
	cmd.Env = utilityEnvironment()
	if isUsers := filepath.IsAbs(c.Name); isUsers {
		cmd.Env = ServerEnvironment()
	}
	cmd.Env = append(cmd.Env, c.Env...)
	cmd.Dir = c.Dir
	if c.Stdin != "" {
		cmd.Stdin = strings.NewReader(c.Stdin)
	}
	cmd.Stdout, cmd.Stderr = output, output
	// Without a controlling terminal a password prompt fails instead of blocking.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return unix.Kill(-cmd.Process.Pid, unix.SIGKILL) }
	cmd.WaitDelay = outputTimeout
	if c.Secret != "" {
		f, err := memoryFile(c.Secret)
		if err != nil {
			return err
		}
		defer f.Close()
		cmd.ExtraFiles = []*os.File{f}
	}

	// The kernel sends Pdeathsig when the thread that started the command exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	err = cmd.Run()
	output.flush()
	if err == nil {
		return nil
	}

	if ctx.Err() != nil {
		err = ctx.Err()
	}
	if len(output.tail) > 0 {
		return fmt.Errorf("%s: %w: %s", c.Name, err, strings.Join(output.tail, "; "))
	}
	return fmt.Errorf("%s: %w", c.Name, err)
}

// HasExitCode reports whether an error of Run means that the command exited with this status.
func HasExitCode(err error, code int) bool {
	var exit *exec.ExitError
	return errors.As(err, &exit) && exit.ExitCode() == code
}

// memoryFile returns an anonymous file, which is reachable only through its descriptor.
func memoryFile(content string) (*os.File, error) {
	fd, err := unix.MemfdCreate("stolon", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a file in memory: %w", err)
	}
	f := os.NewFile(uintptr(fd), "memfd")
	_, err = f.WriteString(content)
	// libpq ignores a password file that others can read.
	if err = errors.Join(err, f.Chmod(0o600)); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("write a file in memory: %w", err)
	}
	return f, nil
}

package postmaster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/commitguard"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/proc"
)

const (
	// loginInterval is the minimum time between two login attempts of WaitReady.
	loginInterval = 50 * time.Millisecond
	// captureTimeout is how long the log of a starting server is read.
	captureTimeout = time.Minute
	// abortTimeout is how long the postmaster of a failed start has to exit before it is killed.
	abortTimeout = 5 * time.Second
)

// Start writes the configuration and starts the postmaster. It returns once the postmaster owns the data directory and
// listens, which is before the server accepts connections. If Start fails, nothing is left running.
//
// With firstStart, the data's own configuration stays in effect except where c overrides it. At a first start, and at a
// start that follows a failed one, the server's fatal messages are included in errors.
func (p *Postmaster) Start(ctx context.Context, c conf.Config, firstStart bool) error {
	running, err := p.tracker.Running()
	if err != nil {
		return err
	}
	if running != nil {
		return fmt.Errorf("postmaster %d is already running", running.PID)
	}

	major, err := p.dir.PrepareStart(ctx, c, firstStart)
	if err != nil {
		return err
	}
	p.SelectVersion(major) // the caller may have replaced the data since it last selected a version
	p.sockets.RemoveStaleLockFiles()

	// The caller has recorded the role that c gives the data. Without standby.signal, a standby's data would then look as
	// if an operator had promoted it. So a cancellation must not end the start here, before launch has written c.
	hints, err := p.dir.PrepareHints(context.WithoutCancel(ctx), c)
	if err != nil {
		return err
	}
	plan := p.sockets.Plan()
	launch := func(socketDirs []string) error {
		return p.launch(ctx, withSocketDirs(c, strings.Join(socketDirs, ",")), firstStart, major, hints)
	}
	if len(plan.Exclusive) == len(plan.All) {
		return launch(plan.All)
	}

	// Another user can take the lock file in a shared directory after the plan was made, and remove it
	// again before the keeper sees it. So any failure is followed by a start without those directories.
	if !p.skipSharedSockets.Swap(false) {
		err := launch(plan.All)
		if err == nil || ctx.Err() != nil {
			p.skipSharedSockets.Store(errors.Is(err, context.DeadlineExceeded))
			return err
		}
	}
	if err := launch(plan.Exclusive); err != nil {
		return err
	}
	p.log.Warn("PostgreSQL started only without its sockets in directories that other users can write to",
		zap.Strings("tried", plan.All), zap.Strings("directories", plan.Exclusive))
	return nil
}

// withSocketDirs returns a copy of c with unix_socket_directories set to dirs.
func withSocketDirs(c conf.Config, dirs string) conf.Config {
	parameters := map[string]string{}
	maps.Copy(parameters, c.Parameters)
	parameters[conf.SocketDirs] = dirs
	c.Parameters = parameters
	return c
}

// launch makes one attempt to start the postmaster. hints is its wal_log_hints.
func (p *Postmaster) launch(ctx context.Context, c conf.Config, firstStart bool, major int, hints bool) error {
	if err := p.dir.Config().WriteForStart(c, firstStart); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	process, err := p.spawn(c, firstStart, major, hints)
	if err != nil {
		return err
	}
	if err := p.waitListening(ctx, process); err != nil {
		abort(process)
		return err
	}
	return nil
}

// spawn starts the server as a child in a session of its own. The server therefore doesn't get the signals that a
// terminal sends to the keeper, and it survives if the keeper is killed.
func (p *Postmaster) spawn(c conf.Config, firstStart bool, major int, hints bool) (*proc.Process, error) {
	path, err := p.programs.For(major).Path("postgres")
	if err != nil {
		return nil, err
	}
	args := []string{"-D", p.dir.Path(), "-c", conf.SocketDirs + "=" + c.Parameters[conf.SocketDirs]}
	args = append(args, p.dir.Config().ServerArgs(firstStart, major)...)
	args = append(args, datadir.HintsArgs(hints)...)
	if firstStart {
		args = append(args, "-c", "logging_collector=off", "-c", "log_destination=stderr", "-c", "lc_messages=C")
	}
	cmd := exec.Command(path, args...)
	cmd.Env = proc.ServerEnvironment()
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}

	// Standbys and asynchronous clusters get the guard too, because neither a promotion nor a change of the replication
	// mode restarts the server.
	if p.commitGuard {
		if err := commitguard.Preload(cmd, major, filepath.Dir(p.dir.Path())); err != nil {
			p.log.Warn("starting PostgreSQL without the commit guard", zap.Error(err))
		}
	}

	// Capturing the log needs an additional process, so the log is not captured as long as starts succeed.
	var tail *stderrTail
	if retries := p.startPending.Swap(true); retries || c.HasNewLibraries || (firstStart && c.Recovery == nil) {
		var output *os.File
		if tail, output, err = captureStderr(); err != nil {
			p.log.Debug("cannot capture PostgreSQL's log", zap.Error(err))
		} else {
			defer output.Close()
			cmd.Stdout, cmd.Stderr = output, output
		}
	}

	process, err := proc.Start(cmd)
	if err != nil {
		return nil, err
	}
	if tail != nil {
		tail.process = process
		p.stderr.Store(tail)
		time.AfterFunc(captureTimeout, func() { _ = tail.pipe.Close() }) // the caller may never call WaitReady
	}
	p.tracker.Track(process)
	return process, nil
}

// waitListening waits until a new postmaster has written its status to postmaster.pid. By then it has
// read its configuration and listens (PostmasterMain in postmaster.c).
func (p *Postmaster) waitListening(ctx context.Context, process *proc.Process) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		file, err := proc.ReadPIDFile(p.dir.Path())
		if err != nil {
			return err
		}
		if file.PID == process.PID && file.Status != "" && process.Alive() {
			return nil
		}

		select {
		case <-process.Exited():
			return p.exitError(process)
		case <-ctx.Done():
			return fmt.Errorf("instance still starting: %w", ctx.Err())
		case <-tick.C:
		}
	}
}

// abort terminates the postmaster of a failed start, and waits for it to exit.
func abort(process *proc.Process) {
	_ = process.Signal(unix.SIGQUIT)
	select {
	case <-process.Exited():
	case <-time.After(abortTimeout):
		_ = process.Signal(unix.SIGKILL)
		<-process.Exited()
	}
}

// WaitReady waits until the server accepts connections. It returns postgresql.ErrLoginRejected if a primary rejects the
// keeper's login, which only an operator can fix. If a standby rejects the login, the wait continues, because the
// standby may yet replay a password change that happened while it was down. WaitReady also returns an error if the
// files of the database are missing.
func (p *Postmaster) WaitReady(ctx context.Context) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	var loginErr error
	var lastLogin time.Time
	for {
		process, err := p.tracker.Running()
		if err != nil {
			return err
		}
		if process == nil {
			return p.ExitError()
		}
		file, err := proc.ReadPIDFile(p.dir.Path())
		if err != nil {
			return err
		}

		// Earlier attempts would only fill the server's log with rejections.
		if file.Status == proc.StatusReady && time.Since(lastLogin) >= loginInterval {
			lastLogin = time.Now()
			if _, loginErr = p.client.InRecovery(ctx); loginErr == nil {
				p.stopCapturing()
				return nil
			}
			if errors.Is(loginErr, postgresql.ErrLoginRejected) && !p.dir.Config().HasStandbySignal() {
				return loginErr
			}
			if postgresql.LoginOf(loginErr).Failure == cluster.LoginNoFiles {
				return loginErr
			}
		}

		select {
		case <-process.Exited():
			return p.exitError(process)
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("wait until postgres accepts connections: %w", ctx.Err()), loginErr)
		case <-tick.C:
		}
	}
}

// ExitError explains why no postmaster is running, as far as that is known.
func (p *Postmaster) ExitError() error {
	if latest := p.tracker.Latest(); latest != nil && !latest.Alive() {
		return p.exitError(latest)
	}
	return errNotRunning
}

// stopCapturing records that a start has succeeded. From then on a frozen keeper can't block the server's log.
func (p *Postmaster) stopCapturing() {
	p.startPending.Store(false)
	if tail := p.stderr.Swap(nil); tail != nil {
		_ = tail.pipe.Close() // the keeper only reads the pipe
	}
}

// exitError describes the unexpected exit of a postmaster, with PostgreSQL's own reason if that is known.
func (p *Postmaster) exitError(process *proc.Process) error {
	var message string
	if status := process.ExitStatus(); status != "" {
		message += ": " + status
	}

	var fatal string
	if tail := p.stderr.Load(); tail != nil && tail.process == process {
		fatal = cmp.Or(tail.fatalError(), collectedFatalError(p.dir.Path()))
	}
	if fatal != "" {
		message += ": " + fatal
	}
	if strings.Contains(fatal, "before configured recovery target was reached") { // PerformWalRecovery in xlogrecovery.c
		message += "; the archive has nothing after that target: for its latest state, restore without a target, " +
			"or else commit a transaction on the source, and run pg_switch_wal() there"
	}
	return fmt.Errorf("%w%s", postgresql.ErrStartFailed, message)
}

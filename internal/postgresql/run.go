package postgresql

import (
	"context"
	"database/sql"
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

	"stolon/internal/atomicfile"
	"stolon/internal/postgresql/conf"
)

const (
	standbySignal  = "standby.signal"
	recoverySignal = "recovery.signal"
	// firstConf is the configuration of a first start, by 0.17's name.
	firstConf = "stolon-temp-postgresql.conf"
	// firstHBA is its pg_hba.conf: that of the data stays until it is adopted.
	firstHBA = "stolon-temp-pg_hba.conf"

	pollFile    = 10 * time.Millisecond  // how often postmaster.pid is read while waiting
	remindEvery = 100 * time.Millisecond // how often recovery is reminded of a promotion
	pollReady   = 50 * time.Millisecond  // how often the instance is asked while waiting
	// loadTimeout is how long Reload waits for the configuration to be read.
	loadTimeout = time.Second
	// quitGrace is how long a start that is given up has to end by itself.
	quitGrace = 5 * time.Second
)

// Start writes the configuration and starts the postmaster; it returns once
// that owns the data directory and listens, which is before it takes
// connections. With firstStart the settings that the data came with stay in
// force below c's, and what PostgreSQL says of its end is part of the error,
// unless c has it recover from an archive.
//
// It refuses to start a standby's data as a primary: without a promotion it
// would go on writing its old primary's timeline.
func (i *Instance) Start(ctx context.Context, c conf.Config, firstStart bool) error {
	if p, err := i.runningPostmaster(); err != nil {
		return err
	} else if p != nil {
		return fmt.Errorf("postmaster %d runs already", p.pid)
	}
	look, err := readDataDir(i.o.DataDir)
	if err != nil {
		return err
	}
	if !look.Initialized {
		return fmt.Errorf("%s is not a complete data directory", i.o.DataDir)
	}
	if err := i.markComplete(); err != nil { // an operator may have put it where a restore was interrupted
		return err
	}
	if c.Recovery == nil && look.StandbySignal && (look.State == ShutDownInRecovery || look.State == InArchiveRecovery) {
		return fmt.Errorf("%s is a standby's (%s): start it as one and promote it", i.o.DataDir, look.State)
	}
	if firstStart {
		if err := i.checkShared(); err != nil {
			return err
		}
	}
	if err := i.clearLeftovers(ctx); err != nil {
		return err
	}

	// Another user can take the lock file in a shared directory after the plan was made, and remove
	// it again before the keeper sees it. So any failure is followed by a start without them.
	plan := i.planSockets()
	if len(plan.exclusive) == len(plan.all) {
		return i.launch(ctx, withSockets(c, plan.all), firstStart, look.MajorVersion)
	}
	if !i.startTimedOut.Swap(false) {
		err := i.launch(ctx, withSockets(c, plan.all), firstStart, look.MajorVersion)
		if err == nil || ctx.Err() != nil {
			i.startTimedOut.Store(errors.Is(err, context.DeadlineExceeded))
			return err
		}
	}
	if err := i.launch(ctx, withSockets(c, plan.exclusive), firstStart, look.MajorVersion); err != nil {
		return err
	}
	i.log.Warn("PostgreSQL started only without its sockets in directories that other users can write to",
		zap.Strings("tried", plan.all), zap.Strings("directories", plan.exclusive))
	return nil
}

// withSockets returns c with unix_socket_directories set to dirs.
func withSockets(c conf.Config, dirs []string) conf.Config {
	parameters := map[string]string{}
	maps.Copy(parameters, c.Parameters)
	parameters[conf.SocketDirs] = strings.Join(dirs, ",")
	c.Parameters = parameters
	return c
}

// launch makes one attempt to start the postmaster. If it fails, nothing is left running.
func (i *Instance) launch(ctx context.Context, c conf.Config, firstStart bool, major int) error {
	if err := i.writeStartFiles(c, firstStart, major); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	p, err := i.startServer(c, firstStart, major)
	if err != nil {
		return err
	}
	if err := i.awaitLockFile(ctx, p); err != nil {
		if p.alive() {
			i.stopFailedStart(p)
		}
		return err
	}
	return nil
}

// writeStartFiles makes the files that a start goes by, signal files included, say what c says.
func (i *Instance) writeStartFiles(c conf.Config, firstStart bool, major int) error {
	dir := i.o.DataDir
	keep := i.configKept
	if firstStart {
		keep = i.keepConfig
	}
	if err := keep(); err != nil {
		return err
	}
	if err := forgetAutoConf(dir, major); err != nil {
		return err
	}
	wanted := map[string]bool{
		standbySignal:  c.Recovery != nil && c.Recovery.Standby,
		recoverySignal: c.Recovery != nil && !c.Recovery.Standby,
	}
	for _, name := range []string{standbySignal, recoverySignal} {
		var err error
		if wanted[name] {
			err = atomicfile.Replace(dir, name, "")
		} else {
			err = removeFile(filepath.Join(dir, name))
		}
		if err != nil {
			return err
		}
	}
	return i.writeConfig(c, firstStart)
}

// writeConfig writes the configuration files as c says.
func (i *Instance) writeConfig(c conf.Config, firstStart bool) error {
	dir := i.o.DataDir
	name, hba, text := "postgresql.conf", "pg_hba.conf", conf.File(c)
	if firstStart {
		include, err := i.include()
		if err != nil {
			return err
		}
		name, hba, text = firstConf, firstHBA, include+text
	}
	if err := atomicfile.Replace(dir, name, text); err != nil {
		return err
	}
	if err := atomicfile.Replace(dir, hba, conf.HBAFile(c)); err != nil {
		return err
	}
	return atomicfile.SyncDir(dir)
}

// startServer starts the server as our child, in a session of its own: signals that a
// terminal sends the keeper don't reach it, and it outlives a killed keeper.
func (i *Instance) startServer(c conf.Config, firstStart bool, major int) (*postmaster, error) {
	path, err := i.programPath("postgres")
	if err != nil {
		return nil, err
	}
	// These win over whatever file is read: at a first start that is one of the
	// user's as well, which may name other places.
	hba := "pg_hba.conf"
	if firstStart {
		hba = firstHBA
	}
	args := []string{
		"-D", i.o.DataDir, "-c", conf.SocketDirs + "=" + c.Parameters[conf.SocketDirs],
		"-c", "data_directory=" + i.o.DataDir, "-c", "hba_file=" + filepath.Join(i.o.DataDir, hba),
	}
	if major >= refusesAlterSystem {
		args = append(args, "-c", "allow_alter_system=off")
	}
	if firstStart {
		args = append(args, "-c", "config_file="+filepath.Join(i.o.DataDir, firstConf),
			"-c", "logging_collector=off", "-c", "log_destination=stderr", "-c", "lc_messages=C")
	}
	cmd := exec.Command(path, args...)
	cmd.Env = userEnvironment()
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	var said *lastWords
	if firstStart && c.Recovery == nil { // see lastWords
		var out *os.File
		if said, out, err = captureErrors(cmd); err != nil {
			return nil, err
		}
		defer out.Close()
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	// It can't be reaped, so the number is its own, until watch waits for it.
	pidfd, err := unix.PidfdOpen(cmd.Process.Pid, 0)
	if err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return nil, fmt.Errorf("open process %d: %w", cmd.Process.Pid, err)
	}
	p := newPostmaster(cmd.Process.Pid, pidfd, cmd, said)
	i.mu.Lock()
	i.postmaster = p
	i.mu.Unlock()
	return p, nil
}

// awaitLockFile waits until the new postmaster says in postmaster.pid that it is
// starting up: by then it has read its configuration and listens.
func (i *Instance) awaitLockFile(ctx context.Context, p *postmaster) error {
	tick := time.NewTicker(pollFile)
	defer tick.Stop()
	for {
		file, err := readPostmasterFile(i.o.DataDir)
		if err != nil {
			return err
		}
		if file.pid == p.pid && file.status != "" && p.alive() {
			return nil
		}
		select {
		case <-p.exited:
			return i.exitError(p)
		case <-ctx.Done():
			return fmt.Errorf("instance still starting: %w", ctx.Err())
		case <-tick.C:
		}
	}
}

// stopFailedStart ends a postmaster that did not come up in time, so that a failed
// start leaves nothing running.
func (i *Instance) stopFailedStart(p *postmaster) {
	_ = p.signal(unix.SIGQUIT)
	select {
	case <-p.exited:
		return
	case <-time.After(quitGrace):
	}
	_ = p.signal(unix.SIGKILL)
	<-p.exited
}

// Ready waits until the instance takes connections.
func (i *Instance) WaitReady(ctx context.Context) error {
	tick := time.NewTicker(pollFile)
	defer tick.Stop()
	var last error
	var asked time.Time
	for {
		p, err := i.runningPostmaster()
		if err != nil {
			return err
		}
		if p == nil {
			return i.whyEnded()
		}
		file, err := readPostmasterFile(i.o.DataDir)
		if err != nil {
			return err
		}
		// Asking earlier would only fill PostgreSQL's log with refusals.
		if file.status == "ready" && time.Since(asked) >= pollReady {
			asked = time.Now()
			if last = i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
				_, err := c.ExecContext(ctx, "select 1")
				return err
			}); last == nil || errors.Is(last, ErrLoginRejected) && !exists(filepath.Join(i.o.DataDir, standbySignal)) {
				// Only an operator could change that. A standby may yet learn of the
				// password that its primary was given while it was away.
				return last
			}
		}
		select {
		case <-p.exited:
			return i.exitError(p)
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("wait until postgres takes connections: %w", ctx.Err()), last)
		case <-tick.C:
		}
	}
}

// exitError returns how a postmaster has exited. If the data directory's file system is full, the error says so,
// because PostgreSQL gives the reason only in its own log.
func (i *Instance) exitError(p *postmaster) error {
	const minFreeBytes = 1 << 20
	var fs unix.Statfs_t
	if unix.Statfs(i.o.DataDir, &fs) == nil && fs.Blocks > 0 && fs.Bavail*uint64(fs.Bsize) < minFreeBytes {
		return fmt.Errorf("%w; %s: %w", p.unexpected(), i.o.DataDir, unix.ENOSPC)
	}
	return p.unexpected()
}

// whyEnded returns why no postmaster runs, as far as that is known.
func (i *Instance) whyEnded() error {
	i.mu.Lock()
	last := i.postmaster
	i.mu.Unlock()
	if last != nil && !last.alive() {
		return i.exitError(last)
	}
	return errors.New("postgres is not running")
}

// Reload writes the configuration and has it read. It returns when that has
// happened, so that the next Sample reports what needs a restart, or after a moment:
// a file with an error in it never counts as read. The signal files
// stay as they are: what the instance is doesn't change while it runs.
func (i *Instance) Reload(ctx context.Context, c conf.Config) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	p, err := i.runningPostmaster()
	if err != nil {
		return err
	}
	if p == nil {
		return errors.New("reload: postgres is not running")
	}
	// Other sockets than those that it was started with would only make a restart pending.
	if dirs, ok := i.socketsInForce(p); ok {
		c = withSockets(c, []string{dirs})
	}
	before, asked := i.loadTime(ctx)
	if err := i.writeConfig(c, false); err != nil {
		return err
	}
	if err := p.signal(unix.SIGHUP); err != nil || asked != nil {
		return err // one that can't answer is only told
	}
	timeout := time.After(loadTimeout)
	for {
		if now, err := i.loadTime(ctx); err != nil || now != before {
			return ctx.Err()
		}
		select {
		case <-timeout:
			return nil
		case <-p.exited:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pollFile):
		}
	}
}

// loadTime returns when the postmaster last read its configuration. A connection from
// before may not have followed yet, a new one has.
func (i *Instance) loadTime(ctx context.Context) (string, error) {
	s, err := i.localSession()
	if err != nil {
		return "", err
	}
	defer s.disconnect()
	var at string
	err = i.ask(ctx, s, func(ctx context.Context, c *sql.Conn) error {
		return c.QueryRowContext(ctx, "select pg_conf_load_time()::text").Scan(&at)
	})
	return at, err
}

// Promote makes a standby a primary and waits until it is one. It needs no
// connection to give the order, only to see it carried out.
func (i *Instance) Promote(ctx context.Context) error {
	p, err := i.runningPostmaster()
	if err != nil {
		return err
	}
	if p == nil {
		return errors.New("promote: postgres is not running")
	}
	look, err := readDataDir(i.o.DataDir)
	if err != nil {
		return err
	}
	if look.StandbySignal { // else it has been promoted
		if err := atomicfile.Replace(i.o.DataDir, "promote", ""); err != nil {
			return err
		}
		if err := p.signal(unix.SIGUSR1); err != nil {
			return err
		}
	}
	tick := time.NewTicker(pollFile)
	defer tick.Stop()
	// Recovery that takes the order just before it begins to wait for its lost
	// primary waits on, for all of wal_retrieve_retry_interval.
	stuck := time.NewTicker(remindEvery)
	defer stuck.Stop()
	var last error
	for {
		var inRecovery bool
		last = i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
			return c.QueryRowContext(ctx, "select pg_is_in_recovery()").Scan(&inRecovery)
		})
		if last == nil && !inRecovery {
			return nil
		}
		select {
		case <-p.exited:
			return errors.New("promote: postgres exited unexpectedly")
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("promote: %w", ctx.Err()), last)
		case <-stuck.C:
			if err := i.wakeRecovery(ctx); err != nil {
				i.log.Debug("cannot wake recovery for the promotion", zap.Error(err))
			}
			// Nor does recovery end before it has replayed everything.
			i.tryEndConflicts(ctx)
		case <-tick.C:
		}
	}
}

// tryEndConflicts calls CancelRecoveryConflicts and logs its error.
func (i *Instance) tryEndConflicts(ctx context.Context) {
	n, err := i.CancelRecoveryConflicts(ctx)
	if err != nil {
		i.log.Debug("cannot look for what replay waits for", zap.Error(err))
	}
	if n > 0 {
		i.log.Warn("queries ended that replay waited for", zap.Int("transactions", n))
	}
}

// Version returns the major and minor version of the programs in the binary directory,
// which it asks once.
func (i *Instance) Version(ctx context.Context) (major, minor int, err error) {
	i.mu.Lock()
	major, minor = i.major, i.minor
	i.mu.Unlock()
	if major != 0 {
		return major, minor, nil
	}
	path, err := i.programPath("postgres")
	if err != nil {
		return 0, 0, err
	}
	cmd := exec.CommandContext(ctx, path, "-V")
	cmd.Env = toolEnvironment()
	out, err := cmd.Output()
	if err != nil {
		return 0, 0, fmt.Errorf("run %s -V: %w", path, err)
	}
	if major, minor, err = conf.ParseVersion(string(out)); err != nil {
		return 0, 0, err
	}
	i.mu.Lock()
	i.major, i.minor = major, minor
	i.mu.Unlock()
	return major, minor, nil
}

// programPath returns the path of one of PostgreSQL's programs.
func (i *Instance) programPath(name string) (string, error) {
	if filepath.IsAbs(name) {
		return name, nil // not PostgreSQL's
	}
	if i.o.BinDir == "" {
		path, err := exec.LookPath(name)
		if err != nil {
			return "", fmt.Errorf("PostgreSQL's programs are not in $PATH (--pg-bin-path tells where they are): %w", err)
		}
		return path, nil
	}
	path := filepath.Join(i.o.BinDir, name)
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("PostgreSQL's programs are not in %s (--pg-bin-path): %w", i.o.BinDir, err)
	}
	return path, nil
}

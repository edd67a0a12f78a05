package postmaster

import (
	"context"
	"strings"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/proc"
)

// reloadTimeout is how long Reload waits for the server to load the configuration.
const reloadTimeout = time.Second

// Reload writes the configuration and makes the server load it. It returns when the server has loaded the files, so
// that the next sample shows which parameters need a restart. It also returns after reloadTimeout, because the server
// never reports an invalid file as loaded (ProcessConfigFileInternal in guc.c). The signal files are not changed.
//
// Once the server has been signaled, the end of ctx only ends the wait and is no error, because the caller must
// record that the server has this configuration.
func (p *Postmaster) Reload(ctx context.Context, c conf.Config) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	process, err := p.requireRunning("reload")
	if err != nil {
		return err
	}
	// The socket directories are kept as they are, because a different value would only leave a restart pending.
	if dirs, ok := p.currentSocketDirs(process); ok {
		c = withSocketDirs(c, dirs)
	}

	// A keeper that was killed may have left offers of fetched segments. They were chosen for the previous upstream,
	// and must not be installed under the new configuration (protocol.md K26).
	if err := pgwal.OffersIn(p.dir.Path()).Withdraw(); err != nil {
		return err
	}
	p.adoptHints(ctx)
	if err := p.dir.Config().DisableAlterSystem(); err != nil {
		return err
	}
	if err := p.dir.Config().Write(c); err != nil {
		return err
	}
	written := time.Now()
	if err := process.Signal(unix.SIGHUP); err != nil {
		return err
	}

	timeout := time.After(reloadTimeout)
	for {
		if outdated, err := p.client.ConfigLoadedBefore(ctx, written); err != nil || !outdated {
			return nil // a server that can't be queried is only signaled
		}
		select {
		case <-timeout:
			return nil
		case <-process.Exited():
			return nil
		case <-ctx.Done():
			return nil
		case <-time.After(pollInterval):
		}
	}
}

// adoptHints only logs a failure, because an unknown value costs at most a base backup (protocol.md K37).
func (p *Postmaster) adoptHints(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	if err := p.dir.AdoptHints(func() (string, error) { return p.client.Show(ctx, conf.WALLogHints) }); err != nil {
		p.log.Debug("cannot record the wal_log_hints of the adopted instance", zap.Error(err))
	}
}

// currentSocketDirs returns the unix_socket_directories of the running postmaster. Keepers of all versions pass the
// parameter as an argument. A server that an operator has started got the parameter from postgresql.conf.
func (p *Postmaster) currentSocketDirs(process *proc.Process) (dirs string, ok bool) {
	for _, arg := range proc.CommandLine(process.PID) {
		if dirs, ok := strings.CutPrefix(arg, conf.SocketDirs+"="); ok {
			return dirs, true
		}
	}
	return p.dir.Config().Lookup(conf.SocketDirs)
}

// Package preflight validates a keeper's configuration and prepares its host before the keeper starts,
// so that a mistake is reported at once and not in the middle of a failover.
//
// Start with Config.Run. Checks that exist in 0.17 keep their order and the start of their messages.
package preflight

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
)

const (
	// diskTimeout is how long the checks may take before the disk is reported as unresponsive.
	diskTimeout = 10 * time.Second

	maxZoneLength = 63
)

// Config holds the values of the keeper's flags.
// Run fills in defaults, makes paths absolute and reads the password files.
type Config struct {
	keeper.Options

	DisableLocking bool
	CommitGuard    bool
	WALDir         string
	BinDir         string
	UpgradeBinDir  string
	SocketDirs     string // separated by commas
	PeerPort       PeerConfig
	// TLS has the mode and the CA certificates, which Run gives to both logins.
	TLS postgresql.TLS
}

// PostgresDir returns PostgreSQL's data directory.
func (c *Config) PostgresDir() string { return filepath.Join(c.DataDir, "postgres") }

// CheckRequired runs the checks that 0.17 runs before it validates the store's flags.
func (c *Config) CheckRequired() error {
	su, _ := c.Roles()
	if err := su.defaultToCurrentUser(); err != nil {
		return err
	}
	if c.DataDir == "" {
		return errors.New("data dir required (--data-dir)")
	}
	return nil
}

// Run runs the remaining checks, creates the directories and locks the data directory.
// The caller must call unlock when the keeper has stopped.
func (c *Config) Run(ctx context.Context, log *zap.Logger) (unlock func(), err error) {
	defer logIfDiskHangs(log, c.DataDir, diskTimeout)()

	for _, check := range []func() error{
		checkKernel,
		checkNotRoot,
		c.checkPlacement,
		func() error { return c.makeDataDir(log) },
		func() error { return c.checkWALDir(log) },
		c.makeSocketDirs,
		func() error { return c.checkAddresses(ctx, log) },
		c.checkTLS,
		func() error { return c.checkLogins(log) },
		func() error { return c.checkPrograms(ctx) },
	} {
		if err := check(); err != nil {
			return nil, err
		}
	}

	if c.DisableLocking {
		return func() {}, nil
	}
	lock, err := lockDataDir(c.DataDir)
	if err != nil {
		return nil, fmt.Errorf("%w (--data-dir)", err)
	}
	log.Info("exclusive lock on data dir taken")
	return func() { _ = lock.Close() }, nil
}

// logIfDiskHangs logs an error unless cancel is called within timeout. A system call on an
// unresponsive disk never returns, so the keeper would otherwise hang without any message.
func logIfDiskHangs(log *zap.Logger, dir string, timeout time.Duration) (cancel func()) {
	t := time.AfterFunc(timeout, func() {
		log.Error("waiting for the data directory, its disk is unresponsive", zap.String("dataDir", dir))
	})
	return func() { t.Stop() }
}

// checkKernel rejects a host on which the keeper could neither watch nor stop PostgreSQL.
func checkKernel() error {
	if err := proc.CheckSupport(); err != nil {
		return fmt.Errorf("the keeper can't supervise PostgreSQL on this host: %w; it needs Linux 5.3 or later "+
			"with CONFIG_PROC_CHILDREN, and a seccomp profile, if there is one, that allows pidfd_open and pidfd_send_signal",
			err)
	}
	return nil
}

// checkNotRoot rejects root. PostgreSQL rejects root too, but later and with a less helpful message.
func checkNotRoot() error {
	if os.Geteuid() == 0 {
		return errors.New("the keeper must not run as root, PostgreSQL refuses that: " +
			"start it as an ordinary user, such as postgres")
	}
	return nil
}

// checkPlacement validates --priority and --zone.
func (c *Config) checkPlacement() error {
	if c.Priority < 0 || c.Priority > cluster.MaxPriority {
		return fmt.Errorf("--priority %d is not from 0 (never master) to %d", c.Priority, cluster.MaxPriority)
	}
	if len(c.Zone) > maxZoneLength || c.Zone != cluster.Printable(c.Zone) {
		return fmt.Errorf("--zone %s is not a name of at most %d printable characters",
			strconv.QuoteToASCII(c.Zone), maxZoneLength)
	}
	return nil
}

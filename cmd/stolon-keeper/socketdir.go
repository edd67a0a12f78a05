package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/postgresql/conf"
)

// longestSocketDir leaves room for the socket's name in the 107 bytes that the
// kernel takes.
const longestSocketDir = 107 - len("/.s.PGSQL.65535")

// makeSocketDir makes the keeper's own directory for PostgreSQL's socket and adds
// 0.17's, which tools know. Where no socket can be in the data directory, 0.17's
// has to do.
func (o *options) makeSocketDir(log *zap.Logger) error {
	dir, err := socketDir(cmp.Or(o.socketDir, filepath.Join(o.dataDir, "sockets")))
	switch {
	case err != nil && o.socketDir != "":
		return fmt.Errorf("--pg-socket-dir: %w", err)
	case err != nil:
		log.Info("PostgreSQL has its socket in /tmp only, where programs that clean up may remove it; --pg-socket-dir names another place", zap.Error(err))
		o.socketDir = conf.DefaultSocketDir
	case dir == conf.DefaultSocketDir:
		o.socketDir = dir
	default:
		o.socketDir = dir + "," + conf.DefaultSocketDir
	}
	return nil
}

// socketDir makes a directory for sockets, if there can be any in it, and returns
// its absolute path.
func socketDir(name string) (string, error) {
	dir, err := filepath.Abs(name)
	switch {
	case err != nil:
		return "", err
	case len(dir) > longestSocketDir:
		return "", fmt.Errorf("%s is longer than the %d bytes that a socket's directory may have", dir, longestSocketDir)
	case strings.ContainsAny(dir, `,"`):
		return "", fmt.Errorf("PostgreSQL takes no comma or quote in %s", dir)
	}
	return dir, os.MkdirAll(dir, 0o700)
}

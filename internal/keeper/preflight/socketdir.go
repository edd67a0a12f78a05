package preflight

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/proc"
)

// makeSocketDirs creates the directories of --pg-socket-dir and makes their paths absolute.
// "none" becomes the empty list.
func (c *Config) makeSocketDirs() error {
	switch c.SocketDirs {
	case "", "none":
		c.SocketDirs = ""
		return nil
	case conf.DefaultSocketDir:
		return nil // if the default directory is missing, PostgreSQL is started without it
	}

	var dirs []string
	for name := range strings.SplitSeq(c.SocketDirs, ",") {
		dir, err := makeSocketDir(strings.TrimSpace(name))
		if err != nil {
			return fmt.Errorf("--pg-socket-dir: %w", err)
		}
		dirs = append(dirs, dir)
	}
	c.SocketDirs = strings.Join(dirs, ",")
	return nil
}

// makeSocketDir creates a directory for sockets, unless it exists, and returns its absolute path.
func makeSocketDir(name string) (string, error) {
	if name == "" {
		return "", errors.New("the list has an empty element; remove the comma")
	}
	dir, err := filepath.Abs(name)
	if err != nil {
		return "", err
	}
	if err := proc.CheckSocketDir(dir); err != nil {
		return "", err
	}
	return dir, os.MkdirAll(dir, 0o700)
}

package statefile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
)

// Files is a directory of small files.
type Files interface {
	// Load returns the content of a file, or nil and no error if it doesn't exist.
	Load(name string) ([]byte, error)
	// Save replaces a file atomically. The new content is durable when it returns.
	Save(name string, data []byte) error
}

// Dir implements Files in the directory with that path.
type Dir string

// Load implements Files.
func (d Dir) Load(name string) ([]byte, error) {
	data, err := os.ReadFile(filepath.Join(string(d), name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// Save implements Files.
func (d Dir) Save(name string, data []byte) error {
	if err := atomicfile.Replace(string(d), name, string(data)); err != nil {
		return err
	}
	return atomicfile.SyncDir(string(d))
}

// LockDataDir excludes other keepers from the data directory until the returned file is closed or the process exits.
// It takes the same POSIX lock as 0.17, so that each version excludes the other.
func LockDataDir(dir string) (*os.File, error) {
	path := filepath.Join(dir, "lock")
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, fmt.Errorf("cannot take exclusive lock on data dir %q: %w", path, err)
	}

	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}); err != nil {
		_ = f.Close() // nothing was written
		if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
			err = errors.New("another keeper is using it")
		}
		return nil, fmt.Errorf("cannot take exclusive lock on data dir %q: %w", path, err)
	}
	return f, nil
}

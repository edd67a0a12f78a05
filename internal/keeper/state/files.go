package state

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
)

// Files is where the local state is kept. Save is atomic and durable when it returns.
type Files interface {
	// Load returns nil without an error when there is no such file.
	Load(name string) ([]byte, error)
	Save(name string, data []byte) error
}

// dirFiles are Files in a directory.
type dirFiles struct{ dir string }

// NewFiles returns the Files of a data directory.
func NewFiles(dir string) Files { return dirFiles{dir} }

func (f dirFiles) Load(name string) ([]byte, error) {
	b, err := os.ReadFile(filepath.Join(f.dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// Save replaces the file, whole and for good: it is on the disk when Save returns.
func (f dirFiles) Save(name string, data []byte) error {
	if err := atomicfile.Replace(f.dir, name, string(data)); err != nil {
		return err
	}
	return atomicfile.SyncDir(f.dir)
}

// LockDataDir takes the lock that keeps a second keeper out of the data
// directory, until the file is closed or the process ends. It is 0.17's kind
// of lock, a POSIX one, so that each excludes the other.
func LockDataDir(dir string) (*os.File, error) {
	path := filepath.Join(dir, "lock")
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, fmt.Errorf("cannot take exclusive lock on data dir %q: %w", path, err)
	}
	err = unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	if err != nil {
		f.Close()
		if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
			err = errors.New("another keeper is using it")
		}
		return nil, fmt.Errorf("cannot take exclusive lock on data dir %q: %w", path, err)
	}
	return f, nil
}

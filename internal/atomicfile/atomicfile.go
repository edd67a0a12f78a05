// Package atomicfile replaces files atomically: after a crash a file has either its old or its new content.
package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Replace atomically replaces or creates dir/name, with mode 0600.
// The change is durable only after Sync(dir).
func Replace(dir, name, content string) (err error) {
	f, err := os.CreateTemp(dir, name+".tmp") // mode 0600
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = os.Remove(f.Name())
		}
	}()

	_, err = f.WriteString(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), filepath.Join(dir, name))
}

// Sync makes the content of a file durable, or the creation, renaming and removal of the entries of a directory.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Dir is the path of a directory with small files.
type Dir string

// Load returns the content of a file, or nil and no error if it doesn't exist.
func (d Dir) Load(name string) ([]byte, error) {
	data, err := os.ReadFile(filepath.Join(string(d), name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// Save replaces a file atomically. The new content is durable when it returns.
func (d Dir) Save(name string, data []byte) error {
	if err := Replace(string(d), name, string(data)); err != nil {
		return err
	}
	return Sync(string(d))
}

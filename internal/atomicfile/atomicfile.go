// Package atomicfile replaces files such that a crash leaves the old or the new content, whole.
package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
)

// Replace gives dir/name this content and mode 0600. After a crash it has the old or the
// new content, whole; the new one is certain to be there once SyncDir has followed.
func Replace(dir, name string, content string) (err error) {
	f, err := os.CreateTemp(dir, name+".tmp") // mode 0600
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			os.Remove(f.Name())
		}
	}()
	_, err = f.WriteString(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), filepath.Join(dir, name))
}

// SyncDir makes what was created, renamed and removed in dir durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

package external

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"stolon/internal/postgresql/internal/fileutil"
)

// RemoveWAL removes pg_wal, and the directory to which it links if the keeper has created that.
func (e Dirs) RemoveWAL(ctx context.Context) error {
	link := e.layout.Path("pg_wal")
	target, err := os.Readlink(link)
	if err != nil {
		return fileutil.RemoveAll(ctx, link)
	}
	if err := os.Remove(link); err != nil {
		return err
	}
	if filepath.Dir(target) != e.walParent || !isManaged(target) {
		return nil
	}
	return e.removeExternal(ctx, target, time.Time{})
}

// MoveWAL moves a restored pg_wal below Options.WALDir, if that is set. The move is durable only after Sync.
func (e Dirs) MoveWAL(ctx context.Context) error {
	link := e.layout.Path("pg_wal")
	if _, err := os.Readlink(link); err == nil || e.walParent == "" {
		return nil
	}
	dir, err := createManagedDir(e.walParent)
	if err != nil {
		return err
	}
	if err := os.CopyFS(dir, os.DirFS(link)); err != nil {
		return errors.Join(err, fileutil.RemoveAll(ctx, dir))
	}
	if err := fileutil.RemoveAll(ctx, link); err != nil {
		return err
	}
	return os.Symlink(dir, link)
}

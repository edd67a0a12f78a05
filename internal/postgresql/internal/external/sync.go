package external

import (
	"context"
	"fmt"
	"io/fs"
	"os"

	"stolon/internal/postgresql/internal/fileutil"
)

// Sync makes the stopped data directory durable, with its WAL and its tablespaces. "initdb --sync-only" would miss the
// tablespaces of a backup in tar format, which have no links until the first start.
func (e Dirs) Sync(ctx context.Context) error {
	dirs, err := mappedTablespaces(e.layout.DataDir)
	if err != nil {
		return err
	}
	links, _ := fs.Glob(os.DirFS(e.layout.DataDir), "pg_tblspc/*") // the pattern is valid
	for _, name := range append(links, "pg_wal") {
		if _, err := os.Readlink(e.layout.Path(name)); err == nil {
			dirs = append(dirs, e.layout.Path(name))
		}
	}

	for _, dir := range append(dirs, e.layout.DataDir) {
		if err := fileutil.SyncTree(ctx, dir); err != nil {
			return fmt.Errorf("flush %s to disk: %w", dir, err)
		}
	}
	return nil
}

// SyncBackupPaths makes the paths to a base backup and to its external directories durable. pg_basebackup flushes only
// their content.
func (e Dirs) SyncBackupPaths() error {
	linked, err := LinkedDirs(e.layout.BackupDir())
	if err != nil {
		return err
	}
	for _, dir := range append(linked, e.layout.BackupDir()) {
		if err := fileutil.SyncParents(dir); err != nil {
			return err
		}
	}
	return nil
}

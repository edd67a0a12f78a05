package preflight

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/postgresql/conf"
)

func TestDataDirIsUsableAfterFSGroupWasApplied(t *testing.T) {
	const sharedDir = fs.ModeSetgid | 0o770
	volume := t.TempDir()
	files := []struct {
		name       string // of a directory, if it ends with a slash
		mode, want fs.FileMode
	}{
		{"./", sharedDir, 0o770}, // fsGroupChangePolicy OnRootMismatch compares this one
		{"backups/", sharedDir, 0o770},
		{"backups/base.tar", 0o660, 0o660},
		{"postgres/", sharedDir, 0o700},
		{"postgres/server.key", 0o660, 0o600},
		{"postgres/base/", sharedDir, 0o700},
		{"postgres/base/1", 0o660, 0o600},
		{"postgres.aside/", sharedDir, 0o700},
		{"postgres.aside.2/", 0o750, 0o750}, // initdb --allow-group-access
	}
	for _, file := range files {
		path := filepath.Join(volume, file.name)
		var err error
		if strings.HasSuffix(file.name, "/") {
			err = os.MkdirAll(path, 0o700)
		} else {
			err = os.WriteFile(path, nil, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, file.mode); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("../backups", filepath.Join(volume, "postgres", "link")); err != nil {
		t.Fatal(err)
	}

	log, _ := newLogger()
	c := &Config{Options: withSetup(conf.Setup{DataDir: volume})}
	if err := c.makeDataDir(log); err != nil {
		t.Fatal(err)
	}

	for _, file := range files {
		info, err := os.Stat(filepath.Join(volume, file.name))
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != file.want {
			t.Errorf("%s has mode %#o, want %#o", file.name, got, file.want)
		}
	}
}

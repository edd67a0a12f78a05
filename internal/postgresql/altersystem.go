package postgresql

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"stolon/internal/atomicfile"
)

// ALTER SYSTEM would make instances differ. From refusesAlterSystem on PostgreSQL
// can be told to refuse it. Before, postgresql.auto.conf is a link to /dev/null, for
// which it fails, in the same words as by 0.17; each copy of such data logs that a
// special file was skipped.
const (
	refusesAlterSystem = 17
	setsNothing        = "# ALTER SYSTEM is refused; use pgParameters in the cluster specification.\n"
)

// forgetAutoConf removes what ALTER SYSTEM has set in the data directory.
func forgetAutoConf(dir string, major int) error {
	if major < refusesAlterSystem {
		return linkToNothing(dir, autoConf)
	}
	return atomicfile.Replace(dir, autoConf, setsNothing)
}

// autoConfForgotten reports whether forgetAutoConf has done its work already.
func autoConfForgotten(dir string) (bool, error) {
	path := filepath.Join(dir, autoConf)
	if to, err := os.Readlink(path); err == nil && to == os.DevNull {
		return true, nil
	}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return string(text) == setsNothing, err
}

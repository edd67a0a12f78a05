package datadir

import (
	"os"

	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
)

const (
	// allowAlterSystemMajor is the first version that has allow_alter_system, which gives a clearer error.
	allowAlterSystemMajor = 17
	// emptyAutoConf also marks the data as a keeper's.
	emptyAutoConf = "# ALTER SYSTEM is refused; use pgParameters in the cluster specification.\n"
)

// DisableAlterSystem discards the settings of ALTER SYSTEM, and makes that command fail, because it would make the
// instances differ. The command first writes layout.AutoConfTemp (AlterSystemSetConfigFile in guc.c), which is
// therefore read-only. Backups omit that file, so the command works in a restored copy.
//
// It writes only what differs, because a reload calls it too: Kubernetes may make all files of a volume writable.
func (f Config) DisableAlterSystem() error {
	autoConf, blocker := f.layout.Path(layout.AutoConf), f.layout.Path(layout.AutoConfTemp)
	if text, _ := fileutil.ReadOptional(autoConf); text != emptyAutoConf { // an unreadable file is replaced too
		if err := fileutil.WriteFile(autoConf, emptyAutoConf); err != nil {
			return err
		}
	}
	if !fileutil.Exists(blocker) {
		if err := fileutil.WriteFile(blocker, ""); err != nil {
			return err
		}
	}
	return os.Chmod(blocker, 0o400)
}

// isAutoConfReset reports whether postgresql.auto.conf is as a keeper leaves it. Data of 0.17 and of the formats up to
// 3 may have a link to /dev/null instead.
func (f Config) isAutoConfReset() (bool, error) {
	path := f.layout.Path(layout.AutoConf)
	if target, _ := os.Readlink(path); target == os.DevNull { // after an error, it is no link
		return true, nil
	}
	text, err := fileutil.ReadOptional(path)
	return text == emptyAutoConf, err
}

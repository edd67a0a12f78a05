package preflight

import (
	"io/fs"
	"os"
	"syscall"
)

func ownerOf(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

func ownerAndMode(path string) (uid int, mode fs.FileMode, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, 0, err
	}
	return ownerOf(info), info.Mode(), nil
}

func ownerHasFullAccess(mode fs.FileMode) bool { return mode&0o700 == 0o700 }

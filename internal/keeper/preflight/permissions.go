package preflight

import (
	"io/fs"
	"os"
	"syscall"
)

// secretTooOpen reports whether libpq would refuse a private key with this owner and mode. A file
// that root owns may be readable by its group, which is how Kubernetes mounts a Secret for fsGroup.
func secretTooOpen(owner int, mode fs.FileMode) bool {
	forbidden := fs.FileMode(0o077)
	if owner == 0 {
		forbidden = 0o037
	}
	return mode&forbidden != 0
}

func ownerOf(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

func ownerAndMode(path string) (uid int, mode fs.FileMode, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, 0, err
	}
	return ownerOf(info), info.Mode(), nil
}

func ownerHasFullAccess(mode fs.FileMode) bool { return mode&0o700 == 0o700 }

package log

import (
	"os"

	"golang.org/x/sys/unix"
)

const (
	// backlogBytes is half of a pipe's default capacity. It also detects a backlog in a pipe that has been enlarged.
	backlogBytes = 32 << 10
	// maxPipeBytes is the default of fs.pipe-max-size; see pipe(7).
	maxPipeBytes = 1 << 20
)

// hasBacklog reports whether a write to f would block, or f is a pipe with many unread bytes.
func hasBacklog(f *os.File) bool {
	fd := int(f.Fd())
	if ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0); err == nil && ready == 0 {
		return true
	}
	if pipeCapacity(f) == 0 {
		return false
	}
	unread, err := unix.IoctlGetUint32(fd, unix.TIOCINQ) // FIONREAD
	return err == nil && unread >= backlogBytes
}

func enlargePipe(f *os.File) {
	if capacity := pipeCapacity(f); capacity > 0 && capacity <= maxPipeBytes {
		_, _ = unix.FcntlInt(f.Fd(), unix.F_SETPIPE_SZ, maxPipeBytes) // the host's limits may forbid it
	}
}

// pipeCapacity returns 0 if f is no pipe.
func pipeCapacity(f *os.File) int {
	capacity, err := unix.FcntlInt(f.Fd(), unix.F_GETPIPE_SZ, 0)
	if err != nil {
		return 0
	}
	return capacity
}

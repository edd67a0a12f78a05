package mono

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// clockID selects the clock that keeps running while the machine is suspended.
const clockID = unix.CLOCK_BOOTTIME

// readClock doesn't tell the runtime's scheduler about its system call, which never blocks. A proxy makes
// it for every packet, and the runtime would respond by polling every 20 µs.
func readClock(ts *unix.Timespec) error {
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, clockID, uintptr(unsafe.Pointer(ts)), 0); errno != 0 {
		return errno
	}
	return nil
}

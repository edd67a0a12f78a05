package mono

import "golang.org/x/sys/unix"

// clockID selects the clock that keeps running while the machine is suspended.
const clockID = unix.CLOCK_BOOTTIME

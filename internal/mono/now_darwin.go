package mono

import "golang.org/x/sys/unix"

// clockID selects the clock that keeps running while the machine is suspended. On macOS,
// CLOCK_MONOTONIC does.
const clockID = unix.CLOCK_MONOTONIC

func readClock(ts *unix.Timespec) error { return unix.ClockGettime(clockID, ts) }

package mono

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Now reads the system's monotonic clock. Unlike the monotonic reading in a time.Time, it
// includes the time during which the machine was suspended, so a lease expires on schedule.
func Now() Time {
	var ts unix.Timespec
	if err := readClock(&ts); err != nil {
		panic(fmt.Sprintf("mono: read the monotonic clock: %v", err))
	}
	return Time(ts.Nano())
}

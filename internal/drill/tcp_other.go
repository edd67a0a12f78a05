//go:build !linux

package drill

// setUserTimeout has no effect where TCP_USER_TIMEOUT doesn't exist, as in libpq.
func setUserTimeout(uintptr, int) error { return nil }

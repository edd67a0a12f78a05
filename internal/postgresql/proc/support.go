package proc

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// CheckSupport returns an error unless this process may use the system calls for pidfds, and can list the children of a
// process. Process and Tracker depend on both. Linux has pidfds since 5.3, but a seccomp profile may deny them. The
// list of children needs CONFIG_PROC_CHILDREN (proc(5)). The error names the call or the file that has failed.
func CheckSupport() error {
	pidfd, err := unix.PidfdOpen(os.Getpid(), 0)
	if err != nil {
		return fmt.Errorf("pidfd_open: %w", err)
	}
	defer func() { _ = unix.Close(pidfd) }()

	// Signal 0 is checked like any other, but not delivered.
	if err := unix.PidfdSendSignal(pidfd, 0, nil, 0); err != nil {
		return fmt.Errorf("pidfd_send_signal: %w", err)
	}

	_, err = os.ReadFile(childrenFile(os.Getpid()))
	return err
}

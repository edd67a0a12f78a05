package preflight

import (
	"fmt"
	"runtime"
	"testing"
	"unsafe"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

func TestKeeperRefusesToStartWithoutPidfds(t *testing.T) {
	if err := checkKernel(); err != nil {
		t.Fatalf("without a filter: %v", err)
	}

	for _, tt := range []struct {
		name  string
		call  uint32
		errno unix.Errno
		want  string
	}{
		{"old kernel", unix.SYS_PIDFD_OPEN, unix.ENOSYS, "pidfd_open: function not implemented"},
		{"profile denies opening", unix.SYS_PIDFD_OPEN, unix.EPERM, "pidfd_open: operation not permitted"},
		{"profile denies signals", unix.SYS_PIDFD_SEND_SIGNAL, unix.EPERM, "pidfd_send_signal: operation not permitted"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			config := validConfig()
			config.DataDir = t.TempDir()
			result := make(chan error)
			go func() {
				// The thread is never unlocked, so it ends with this goroutine, and so does its filter.
				runtime.LockOSThread()
				err := denyInThread(tt.call, tt.errno)
				if err == nil {
					_, err = config.Run(t.Context(), zap.NewNop())
				}
				result <- err
			}()

			if err := <-result; !errorMatches(err, tt.want, "Linux 5.3", "seccomp") {
				t.Errorf("got %v, want an error with %q and the remedies", err, tt.want)
			}
		})
	}
}

// denyInThread installs a seccomp filter that makes a system call of the current thread fail with errno.
func denyInThread(call uint32, errno unix.Errno) error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call is at offset 0
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}

	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("set no_new_privs: %w", err)
	}
	_, _, failure := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program)))
	if failure != 0 {
		return fmt.Errorf("install the filter: %w", failure)
	}
	return nil
}

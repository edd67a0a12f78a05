package harness

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// LockAddress returns an expression for gdb. lock is an index into MainLWLockArray (lwlocklist.h).
func LockAddress(lock int) string {
	const lockSize = 128 // LWLOCK_PADDED_SIZE
	return fmt.Sprintf("(char *) MainLWLockArray + %d", lock*lockSize)
}

// StopBackendWith stops a new backend while it holds the lightweight lock at that address exclusively.
func (k *Keeper) StopBackendWith(lockAddress string) {
	k.t.Helper()
	RequireProgram(k.t, "gdb")
	k.SQL().Hold("set application_name = holder")
	holder := k.SQL().Query("select pid from pg_stat_activity where application_name = 'holder'")
	pid, err := strconv.Atoi(holder)
	if err != nil {
		k.t.Fatal(err)
	}

	// The call goes through the address, because gdb takes the symbol for data in some binaries that patchelf has edited.
	call := fmt.Sprintf("print ((char (*)(void *, int)) &LWLockAcquire)(%s, 0)", lockAddress)
	out, err := exec.Command("gdb", "--batch", "--nx", "--readnever", "--pid", holder, "--ex", call).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "$1 = ") {
		k.t.Fatalf("gdb: %v\n%s", err, out)
	}
	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		k.t.Fatal(err)
	}
}

// StallSamples makes the keeper's samples time out, while clients commit.
func (k *Keeper) StallSamples() {
	k.t.Helper()
	const controlFileLock = 9
	k.StopBackendWith(LockAddress(controlFileLock))
	// Only the first sample of a session needs the lock.
	k.SQL().Query("select pg_terminate_backend(pid) from pg_stat_activity where client_port = -1")
}

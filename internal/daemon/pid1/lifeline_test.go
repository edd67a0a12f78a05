package pid1

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"stolon/internal/lifeline"
)

// offerLifeline acts as the child of process 1. It listens on its predecessor's address, which is in the file.
func offerLifeline(file string) {
	parent, err := FindParent()
	if err != nil || parent == nil {
		panic(fmt.Sprintf("process 1 was not found: %v", err))
	}
	address := "127.0.0.1:0"
	if b, err := os.ReadFile(file); err == nil {
		address = string(b)
	}
	l, err := lifeline.Listen(context.Background(), address)
	if err != nil {
		panic(err)
	}
	address = l.Addr().String()
	if err := os.WriteFile(file, []byte(address), 0o600); err != nil {
		panic(err)
	}
	if err := parent.ServeLifeline(l.(*net.TCPListener), fmt.Sprint("boot", os.Getpid())); err != nil {
		panic(err)
	}
	fmt.Println(os.Getpid(), address)
	time.Sleep(time.Hour) // until it is killed; the runtime would report an empty select as a deadlock
}

// PostgreSQL outlives a keeper that crashes, but not process 1. So only the exit of
// process 1 may end the lifeline.
func TestLifelineEndsWithProcess1(t *testing.T) {
	t.Parallel()
	// The child must not act as process 1 again.
	cmd, lines := startPID1(t, `exec env -u PID1_TEST_SCRIPT PID1_TEST_LIFELINE="$FILE" `+os.Args[0])
	hold := func() (pid int, conn *bufio.Reader) {
		t.Helper()
		var address string
		line, err := lines.ReadString('\n')
		if _, scanErr := fmt.Sscan(line, &pid, &address); err != nil || scanErr != nil {
			t.Fatalf("the child printed %q, %v, want its process ID and an address", line, err)
		}
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		_ = c.SetReadDeadline(time.Now().Add(time.Minute))
		conn = bufio.NewReader(c)
		greeting, err := conn.ReadString('\n')
		if err != nil || !strings.HasSuffix(greeting, fmt.Sprintf(" boot%d\n", pid)) {
			t.Fatalf("the lifeline of process %d greets with %q, %v", pid, greeting, err)
		}
		return pid, conn
	}
	pid, held := hold()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	next, heldOfNext := hold() // on the same port, after restartBackoff
	if next == pid {
		t.Fatalf("process %d runs again", pid)
	}
	if held.Buffered() != 0 {
		t.Error("the first lifeline sent more than its greeting")
	}
	ended := make(chan error, 1)
	go func() { _, err := held.ReadByte(); ended <- err }()
	select {
	case err := <-ended:
		t.Fatalf("the first lifeline has ended with the child: %v", err)
	case <-time.After(50 * time.Millisecond):
	}
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = syscall.Kill(next, syscall.SIGKILL) // in a container the kernel does that
	if err := <-ended; !errors.Is(err, io.EOF) {
		t.Errorf("when process 1 was killed, the first lifeline ended with %v, want a FIN", err)
	}
	if _, err := heldOfNext.ReadByte(); !errors.Is(err, io.EOF) {
		t.Errorf("when process 1 was killed, the second lifeline ended with %v, want a FIN", err)
	}
}

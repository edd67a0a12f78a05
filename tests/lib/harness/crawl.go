package harness

import (
	"context"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/mono"
)

// Crawl lets the processes run for only 10 ms in every 310, until end is called or the test ends.
func Crawl(t testing.TB, pids ...int) (end func()) {
	t.Helper()
	if len(pids) == 0 {
		t.Fatal("there is no process to slow down")
	}
	var processes []*os.Process // unlike a process ID, such a handle never refers to a later process
	for _, pid := range pids {
		p, _ := os.FindProcess(pid) // it doesn't fail on Unix
		processes = append(processes, p)
	}
	signal := func(s unix.Signal) {
		for _, p := range processes {
			_ = p.Signal(s) // it may have ended
		}
	}

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for mono.Sleep(ctx, 10*time.Millisecond) {
			signal(unix.SIGSTOP)
			mono.Sleep(ctx, 300*time.Millisecond)
			signal(unix.SIGCONT)
		}
	})
	end = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(end)
	return end
}

// ServerProcesses returns the instance's processes of that kind, such as "walreceiver", or with "" all children of the
// postmaster.
func (k *Keeper) ServerProcesses(kind string) []int { return k.SignalServer(kind, 0) }

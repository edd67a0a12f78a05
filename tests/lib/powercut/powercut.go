// Package powercut cuts the power of simulated hosts. Unlike a kill, which keeps the page cache, a cut loses what has
// not been flushed.
//
// Each volume is a file system on a loop device. Only root can mount one, so the root process of
// harness.RunIsolated does that for the tests (server.go).
//
// Start with NewHost and Cut. Host.Throttle makes a volume slow, and LimitCPU a process.
package powercut

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
	"stolon/tests/lib/network"
)

// A Host is a machine with volumes. All processes that were started at its Place belong to it.
type Host struct {
	*network.Host
	t       testing.TB
	volumes []string // mount points
}

// Check returns why this process can't have volumes, or nil if it can.
func Check() error { return checkOnce() }

var checkOnce = sync.OnceValue(func() error {
	dir, err := os.MkdirTemp("", "volume")
	if err != nil {
		return err
	}
	defer os.Remove(dir)

	if err := call("Create", Volume{Dir: dir, FileSystem: Ext4}); err != nil {
		return fmt.Errorf("power cuts need root, loop devices and mkfs.ext4: %w", err)
	}
	return call("Remove", dir)
})

// NewHost returns a host without volumes.
func NewHost(t testing.TB, machine *network.Host) *Host { return &Host{Host: machine, t: t} }

// NewVolume calls NewVolumeOf with Ext4.
func (h *Host) NewVolume() string {
	h.t.Helper()
	return h.NewVolumeOf(Ext4)
}

// NewVolumeOf returns the mount point of an empty file system, which is removed when the test ends. If that is
// impossible, it skips the test, or fails it if $CI is set.
func (h *Host) NewVolumeOf(fileSystem FileSystem) string {
	h.t.Helper()
	dir := h.t.TempDir()
	err := call("Create", Volume{Dir: dir, FileSystem: fileSystem})
	if err != nil && (Check() != nil || fileSystem != Ext4) && os.Getenv("CI") == "" {
		// Job all runs this.
		h.t.Skip(err)
	}
	h.must(err)

	h.t.Cleanup(func() {
		if err := call("Remove", dir); err != nil {
			h.t.Errorf("remove a volume of %s: %v", h.Name, err)
		}
	})
	h.must(os.RemoveAll(filepath.Join(dir, "lost+found")))
	h.must(os.Chmod(dir, 0o700))
	h.must(atomicfile.Sync(dir))
	h.volumes = append(h.volumes, dir)
	return dir
}

// Flush makes the content of all volumes durable, such as the files that a test has prepared.
func (h *Host) Flush() {
	h.t.Helper()
	for _, dir := range h.volumes {
		root, err := os.Open(dir)
		h.must(err)
		h.must(errors.Join(unix.Syncfs(int(root.Fd())), root.Close()))
	}
}

// Fail makes a volume return an I/O error for all further reads and writes.
func (h *Host) Fail(volume string) {
	h.t.Helper()
	h.must(call("ShutDown", volume))
}

// A Loss says what happens to the writes that have not been flushed.
type Loss int

const (
	// Total loses all that the kernel has not written back by itself.
	Total Loss = iota
	// Partial first writes back a random range of each file, and all metadata. Files may then have holes.
	Partial
)

// Cut cuts the power of the hosts at the same moment. When it returns, their processes have ended without sending
// another packet, and their volumes have what a reboot would find. The hosts stay unreachable until Plug is called.
//
// It returns the number of dirty pages that were lost, which is always 0 before Linux 6.5.
func Cut(loss Loss, hosts ...*Host) (lostPages uint64) {
	var pids []int
	for _, h := range hosts {
		pids = append(pids, h.freeze()...)
	}

	for _, h := range hosts {
		h.Unplug()
		for _, dir := range h.volumes {
			if loss == Partial {
				h.must(writeBackPartly(dir))
			}
			lostPages += dirtyPages(dir)
			h.must(call("ShutDown", dir))
		}
	}

	for _, pid := range pids {
		removeSharedMemory(pid)
		_ = unix.Kill(pid, unix.SIGKILL) // it may have ended
	}
	for _, h := range hosts {
		h.must(await("the processes have ended", func() bool {
			remaining := h.Processes() // a fork may have been in progress
			for _, pid := range remaining {
				_ = unix.Kill(pid, unix.SIGKILL)
			}
			return len(remaining) == 0
		}))
		for _, dir := range h.volumes {
			h.must(call("Remount", dir))
		}
	}
	return lostPages
}

// freeze stops the host's processes until no new one appears, and returns them.
func (h *Host) freeze() (stopped []int) {
	for {
		before := len(stopped)
		for _, pid := range h.Processes() {
			if !slices.Contains(stopped, pid) {
				_ = unix.Kill(pid, unix.SIGSTOP) // it may have ended
				stopped = append(stopped, pid)
			}
		}
		if len(stopped) == before {
			return stopped
		}
	}
}

func (h *Host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatalf("%s: %v", h.Name, err)
	}
}

// removeSharedMemory removes the shared memory that a process of PostgreSQL has mapped, as a reboot would.
func removeSharedMemory(pid int) {
	mappings, _ := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid)) // it may have ended
	for line := range strings.Lines(string(mappings)) {
		fields := strings.Fields(line)
		if len(fields) < 6 {
			continue
		}
		// The errors are ignored, because several processes map the same memory.
		inode, path := fields[4], fields[5]
		if strings.HasPrefix(path, "/dev/shm/PostgreSQL.") {
			_ = os.Remove(path)
		}
		if id, err := strconv.Atoi(inode); err == nil && strings.HasPrefix(path, "/SYSV") {
			_, _ = unix.SysvShmCtl(id, unix.IPC_RMID, nil)
		}
	}
}

// writeBackPartly writes a random range of each file to the disk, and commits the file system's journal.
func writeBackPartly(dir string) (err error) {
	forEachFile(dir, func(fd int, size int64) {
		offset := rand.N(size)
		err = errors.Join(err, unix.SyncFileRange(fd, offset, 1+rand.N(size-offset), unix.SYNC_FILE_RANGE_WRITE_AND_WAIT))
	})
	if err != nil {
		return err
	}
	if err := os.Chtimes(dir, time.Now(), time.Now()); err != nil {
		return err
	}
	return atomicfile.Sync(dir)
}

func dirtyPages(dir string) (pages uint64) {
	forEachFile(dir, func(fd int, _ int64) {
		var stat unix.Cachestat_t
		if unix.Cachestat(uint(fd), &unix.CachestatRange{}, &stat, 0) == nil {
			pages += stat.Dirty
		}
	})
	return pages
}

// forEachFile calls visit for each readable file below dir that isn't empty.
func forEachFile(dir string, visit func(fd int, size int64)) {
	_ = filepath.Walk(dir, func(path string, info fs.FileInfo, _ error) error { // the function returns no error
		if info == nil || !info.Mode().IsRegular() || info.Size() == 0 {
			return nil
		}
		if file, err := os.Open(path); err == nil {
			defer file.Close()
			visit(int(file.Fd()), info.Size())
		}
		return nil
	})
}

func await(what string, ok func() bool) error {
	const timeout = time.Minute
	for deadline := time.Now().Add(timeout); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			return fmt.Errorf("waited %s until %s", timeout, what)
		}
	}
	return nil
}

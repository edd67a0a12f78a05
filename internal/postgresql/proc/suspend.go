package proc

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// A Suspender makes the kernel stop a process whenever a file is created in a directory. The signal is sent within the
// system call that creates the file ("Signal-driven I/O" in inotify(7), F_SETSIG in fcntl(2)). So a process that does
// that itself executes nothing further, however late the caller is scheduled. One goroutine may use a Suspender.
type Suspender struct {
	*Process
	inotify int // -1 after Close
	// isExpected reports that a file has appeared since the last Resume. The process may not have stopped yet.
	isExpected bool
}

// SuspendOnCreation returns a Suspender for the process, which the caller must close. If the process is stopped already
// and dir has files, an earlier Suspender is assumed to have stopped it.
func SuspendOnCreation(pid int, dir string) (*Suspender, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("watch %s: %w", dir, err)
	}
	files, _ := os.ReadDir(dir) // the watch reports an error
	s := &Suspender{inotify: fd, isExpected: len(files) > 0 && stateOf(pid) == "T"}

	for _, setting := range [][2]int{
		{unix.F_SETSIG, int(unix.SIGSTOP)},
		{unix.F_SETOWN, pid},
		{unix.F_SETFL, unix.O_ASYNC | unix.O_NONBLOCK},
	} {
		if err == nil {
			_, err = unix.FcntlInt(uintptr(fd), setting[0], setting[1])
		}
	}
	if err == nil {
		_, err = unix.InotifyAddWatch(fd, dir, unix.IN_CREATE)
	}
	if err == nil {
		s.Process, err = Open(pid)
	}
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("watch %s: %w", dir, err)
	}
	return s, nil
}

// IsSuspended reports whether the process is stopped because of a new file. One that somebody else has stopped is not.
func (s *Suspender) IsSuspended() bool {
	s.readEvents()
	// After Close no further stop can follow, and Resume also discards one that is pending.
	return s.isExpected && (s.inotify < 0 || stateOf(s.PID) == "T")
}

func (s *Suspender) readEvents() {
	if n, _ := unix.Read(s.inotify, make([]byte, 4096)); n > 0 { // it fails if there is no event
		s.isExpected = true
	}
}

// Resume continues a process that IsSuspended.
func (s *Suspender) Resume() error {
	s.isExpected = false
	return s.Signal(unix.SIGCONT)
}

// Close ends the watch. A process that is suspended stays so until Resume. Close may be repeated.
func (s *Suspender) Close() {
	_, _ = unix.FcntlInt(uintptr(s.inotify), unix.F_SETFL, unix.O_NONBLOCK) // no event sends a signal from now on
	s.readEvents()
	_ = unix.Close(s.inotify)
	s.inotify = -1
}

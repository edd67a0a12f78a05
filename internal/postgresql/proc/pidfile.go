package proc

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// PIDFileName is the name of the lock file in the data directory.
const PIDFileName = "postmaster.pid"

// Values of PIDFile.Status. There are also "starting" and "standby".
const (
	StatusReady    = "ready"
	StatusStopping = "stopping"
)

// PIDFile is the content of postmaster.pid, whose lines and statuses are defined in pidfile.h. All fields but PID are
// empty until the server listens.
type PIDFile struct {
	PID           int    // 0 if there is no file; negative for a single-user server
	Address, Port string // the first listen address
	SocketDir     string // the first of unix_socket_directories
	// Status stays StatusReady while the postmaster recovers from the crash of another process. See Tracker.IsReady.
	Status string
	// SharedMemory identifies the shared memory segment, which the postmaster replaces after such a crash
	// (InternalIpcMemoryCreate in sysv_shmem.c).
	SharedMemory string
}

// ReadPIDFile reads the postmaster.pid of a data directory. It returns the zero value if the file
// is missing or is still being written.
func ReadPIDFile(dataDir string) (PIDFile, error) {
	text, err := os.ReadFile(filepath.Join(dataDir, PIDFileName))
	if errors.Is(err, fs.ErrNotExist) {
		return PIDFile{}, nil
	}
	if err != nil {
		return PIDFile{}, err
	}
	return parsePIDFile(string(text)), nil
}

func parsePIDFile(text string) PIDFile {
	lines := strings.Split(text, "\n")
	pid, err := strconv.ParseInt(strings.TrimSpace(lines[0]), 10, 32)
	if err != nil || len(lines) < 2 {
		return PIDFile{}
	}
	if len(lines) < 8 {
		return PIDFile{PID: int(pid)}
	}
	return PIDFile{
		PID:       int(pid),
		Port:      strings.TrimSpace(lines[3]),
		SocketDir: lines[4],
		Address:   strings.TrimSpace(lines[5]),
		Status:    strings.TrimSpace(lines[7]),

		SharedMemory: strings.TrimSpace(lines[6]),
	}
}

// RemoveStaleLockFile removes a postmaster.pid or a socket's lock file that would prevent a start.
//
// PostgreSQL refuses to start if such a file contains the ID of any live process of its user (CreateLockFile in
// miscinit.c). After a crash that may be an unrelated program, or a thread of the keeper. The file is kept if it
// belongs to a running server, or if PostgreSQL recognizes it as stale by itself.
func RemoveStaleLockFile(path string, log *zap.Logger) error {
	text, err := ReadLockFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	lines := strings.SplitN(text, "\n", 3)
	pid, err := strconv.Atoi(strings.TrimSpace(lines[0]))
	pid = max(pid, -pid) // a single-user server writes its negated process ID
	if isComplete := err == nil && pid != 0 && len(lines) > 1; isComplete {
		isGone := unix.Kill(pid, 0) != nil
		if isGone || ServerIn(strings.TrimSpace(lines[1])).Matches(pid) {
			return nil
		}
	}

	log.Info("removing a stale lock file: its process is not postgres", zap.String("file", path), zap.Int("pid", pid))
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// ReadLockFile reads a lock file that another user may have replaced with a FIFO or a huge file.
func ReadLockFile(path string) (string, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() {
		return "", fmt.Errorf("%s is not a regular file", path)
	}
	text, err := io.ReadAll(io.LimitReader(f, 2*unix.PathMax))
	return string(text), err
}

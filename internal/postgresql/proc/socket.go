package proc

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

const (
	// privateDirName is the name of the private directory, a sibling of the data directory.
	privateDirName = "sockets"
	// maxPathLength is the size of sockaddr_un.sun_path, without the terminator.
	maxPathLength = 107
	lockSuffix    = ".lock"
)

// SocketLayout is the configured sockets of one instance.
type SocketLayout struct {
	dataDir    string
	privateDir string
	clientDirs []string
	port       string
	log        *zap.Logger
}

// NewSocketLayout returns the layout of an instance. It does no I/O.
func NewSocketLayout(o Options) SocketLayout {
	l := SocketLayout{
		dataDir:    o.DataDir,
		privateDir: filepath.Join(filepath.Dir(o.DataDir), privateDirName),
		port:       o.Port,
		log:        o.WithDefaults().Log,
	}
	for dir := range strings.SplitSeq(o.SocketDir, ",") {
		dir = strings.TrimSpace(dir)
		if dir != "" && dir != l.privateDir && !slices.Contains(l.clientDirs, dir) {
			l.clientDirs = append(l.clientDirs, dir)
		}
	}
	return l
}

// CheckSocketDir returns an error if path can't be an element of unix_socket_directories.
func CheckSocketDir(path string) error {
	const maxLength = maxPathLength - len("/.s.PGSQL.65535")
	switch {
	case len(path) > maxLength:
		return fmt.Errorf("%s is longer than the %d bytes that a socket's directory may have; choose a shorter path",
			path, maxLength)
	case strings.ContainsAny(path, `,"`):
		return fmt.Errorf("PostgreSQL accepts no comma or quote in %s; choose another path", path)
	}
	return nil
}

// PrivateDir returns the path of the directory with the keeper's socket.
func (l SocketLayout) PrivateDir() string { return l.privateDir }

// Path returns the path of the instance's socket in a directory.
func (l SocketLayout) Path(dir string) string { return dir + "/.s.PGSQL." + l.port }

// Dirs returns the absolute paths of the directories in which the instance may have a socket. The
// one in postmaster.pid comes first, because another keeper may have started the instance.
func (l SocketLayout) Dirs() []string {
	dirs := append([]string{l.privateDir}, l.clientDirs...)
	file, err := ReadPIDFile(l.dataDir)
	if err != nil || file.SocketDir == "" {
		return dirs
	}

	first := file.SocketDir
	if !filepath.IsAbs(first) {
		first = l.dataDir + "/" + first // not cleaned: the data directory may be a symbolic link
	}
	dirs = slices.DeleteFunc(dirs, func(dir string) bool { return dir == first })
	return slices.Insert(dirs, 0, first)
}

// connectAddress returns an address for connect(2) of the socket at path, which may have any
// length. The address is valid until release is called.
func connectAddress(path string) (address string, release func(), err error) {
	if len(path) <= maxPathLength {
		return path, func() {}, nil
	}
	f, err := os.OpenFile(path, unix.O_PATH, 0)
	if err != nil {
		return "", nil, err
	}
	return fmt.Sprintf("/proc/self/fd/%d", f.Fd()), func() { _ = f.Close() }, nil
}

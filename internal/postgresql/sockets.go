package postgresql

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/conf"
)

// The instance has a socket in a private directory, for the keeper, and one in each of
// Options.SocketDir, for clients. PostgreSQL doesn't start unless it can create a lock file in
// every one, so the directories are chosen again at each start.

const (
	// privateSockets is the name of the private directory, beside the data directory.
	privateSockets = "sockets"
	// longestSocketPath is the size of sockaddr_un.sun_path, without the terminator.
	longestSocketPath = 107
)

// CheckSocketDir returns an error if path can't be an element of unix_socket_directories.
func CheckSocketDir(path string) error {
	const longest = longestSocketPath - len("/.s.PGSQL.65535")
	switch {
	case len(path) > longest:
		return fmt.Errorf("%s is longer than the %d bytes that a socket's directory may have", path, longest)
	case strings.ContainsAny(path, `,"`):
		return fmt.Errorf("PostgreSQL takes no comma or quote in %s", path)
	}
	return nil
}

// socketPlan lists the directories for one start, as PostgreSQL is given them.
type socketPlan struct {
	all []string
	// exclusive are those of all in which no other user can create files.
	exclusive []string
}

// planSockets creates the private directory and returns the directories in which PostgreSQL can
// create a socket now. It logs why any other is left out.
func (i *Instance) planSockets() socketPlan {
	var plan socketPlan
	if dir, err := i.makePrivateSocketDir(); err != nil {
		i.log.Warn("starting PostgreSQL without its private socket", zap.Error(err))
	} else {
		plan = socketPlan{all: []string{dir}, exclusive: []string{dir}}
	}

	for _, dir := range i.clientSocketDirs() {
		shared, err := inspectSocketDir(dir, i.socketIn(dir))
		if err != nil {
			i.log.Warn("starting PostgreSQL without a socket for clients", zap.String("directory", dir), zap.Error(err))
			continue
		}
		plan.all = append(plan.all, dir)
		if !shared {
			plan.exclusive = append(plan.exclusive, dir)
		}
	}
	return plan
}

// makePrivateSocketDir returns a directory that only this user can enter. If its absolute path
// can't be used, the result is relative to the data directory, the postmaster's working directory.
func (i *Instance) makePrivateSocketDir() (string, error) {
	dir := i.beside(privateSockets)
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return "", err
	}
	if isOurs := info.IsDir() && owner(info) == os.Geteuid(); isOurs {
		err = errors.Join(os.Chmod(dir, 0o700), checkSocketFiles(i.socketIn(dir)))
	} else {
		err = fmt.Errorf("%s is not a directory of this user", dir)
	}
	if err != nil {
		i.log.Warn("using another directory for the private socket", zap.Error(err))
		if dir, err = os.MkdirTemp(filepath.Dir(dir), privateSockets+"."); err != nil {
			return "", err
		}
	}
	if CheckSocketDir(dir) == nil {
		return dir, nil
	}

	from, fromErr := filepath.EvalSymlinks(i.o.DataDir)
	to, toErr := filepath.EvalSymlinks(dir)
	if err := errors.Join(fromErr, toErr); err != nil {
		return "", err
	}
	if dir, err = filepath.Rel(from, to); err != nil {
		return "", err
	}
	return dir, CheckSocketDir(dir)
}

// inspectSocketDir returns an error if PostgreSQL can't create the socket in dir.
// shared reports whether other users can create files there.
func inspectSocketDir(dir, socket string) (shared bool, err error) {
	info, err := os.Stat(dir)
	if err != nil {
		return false, err
	}
	if err := unix.Access(dir, unix.W_OK|unix.X_OK); err != nil {
		return false, fmt.Errorf("write to %s: %w", dir, err)
	}
	shared = info.Mode().Perm()&0o022 != 0 || owner(info) != os.Geteuid()
	return shared, checkSocketFiles(socket)
}

// checkSocketFiles returns an error if the socket or its lock file exists and can't be one that a
// PostgreSQL of this user has created.
func checkSocketFiles(socket string) error {
	for _, f := range []struct {
		path string
		kind fs.FileMode
	}{{socket, fs.ModeSocket}, {socket + ".lock", 0}} {
		info, err := os.Lstat(f.path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return err
		case owner(info) != os.Geteuid():
			return fmt.Errorf("%s belongs to user %d", f.path, owner(info))
		case info.Mode().Type() != f.kind:
			return fmt.Errorf("%s has the wrong file type (%v)", f.path, info.Mode())
		}
	}
	return nil
}

func owner(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

// clientSocketDirs returns the elements of Options.SocketDir, without the private directory.
func (i *Instance) clientSocketDirs() []string {
	var dirs []string
	for dir := range strings.SplitSeq(i.o.SocketDir, ",") {
		dir = strings.TrimSpace(dir)
		if dir != "" && dir != i.beside(privateSockets) && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// socketDirs returns the absolute paths of the directories in which the instance may have a
// socket. The first is the one in postmaster.pid: another keeper may have started the instance.
func (i *Instance) socketDirs() []string {
	dirs := append([]string{i.beside(privateSockets)}, i.clientSocketDirs()...)
	file, err := readPostmasterFile(i.o.DataDir)
	if err != nil || file.socketDir == "" {
		return dirs
	}
	first := file.socketDir
	if !filepath.IsAbs(first) {
		first = i.o.DataDir + "/" + first // not cleaned: the data directory may be a symbolic link
	}
	dirs = slices.DeleteFunc(dirs, func(dir string) bool { return dir == first })
	return slices.Insert(dirs, 0, first)
}

// socketIn returns the path of the instance's socket in a directory.
func (i *Instance) socketIn(dir string) string { return dir + "/.s.PGSQL." + i.o.Port }

// socketAddress returns an address for connect(2) of the socket at path, which may have any
// length. The address is valid until release is called.
func socketAddress(path string) (address string, release func(), err error) {
	if len(path) <= longestSocketPath {
		return path, func() {}, nil
	}
	f, err := os.OpenFile(path, unix.O_PATH, 0)
	if err != nil {
		return "", nil, err
	}
	return fmt.Sprintf("/proc/self/fd/%d", f.Fd()), func() { f.Close() }, nil
}

// socketsInForce returns the unix_socket_directories of the running postmaster. Keepers of all
// versions pass it as an argument; one that an operator has started got it from postgresql.conf.
func (i *Instance) socketsInForce(p *postmaster) (dirs string, ok bool) {
	if line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.pid)); err == nil {
		for arg := range strings.SplitSeq(string(line), "\x00") {
			if dirs, ok := strings.CutPrefix(arg, conf.SocketDirs+"="); ok {
				return dirs, true
			}
		}
	}
	text, err := os.ReadFile(filepath.Join(i.o.DataDir, "postgresql.conf"))
	if err != nil {
		return "", false
	}
	return conf.Lookup(string(text), conf.SocketDirs)
}

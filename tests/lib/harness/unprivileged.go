package harness

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/conf"
	"stolon/tests/lib/network"
	"stolon/tests/lib/powercut"
	"stolon/tests/lib/servers"
)

// minTmpfsSpace is the free space that /dev/shm needs to hold the scratch directory.
const minTmpfsSpace = 8 << 30

// programs are the binaries under test, by the variable that names each.
var programs = []struct{ env, name string }{
	{"STKEEPER_BIN", "stolon-keeper"},
	{"STSENTINEL_BIN", "stolon-sentinel"},
	{"STPROXY_BIN", "stolon-proxy"},
	{"STCTL_BIN", "stolonctl"},
}

// RunUnprivileged calls run as a non-root user, as PostgreSQL requires, with the environment that
// Start needs. It returns run's result.
//
// As root it re-executes this program as $STOLON_TEST_USER (default postgres), with copies of the
// binaries that this user can read. Binaries that STKEEPER_BIN, STSENTINEL_BIN, STPROXY_BIN and
// STCTL_BIN don't name are built by ./build; etcd is $ETCD_BIN or .test/bin/etcd. All files go to a
// scratch directory, on tmpfs if there is enough space, which is removed afterwards.
func RunUnprivileged(run func() int) int { return runUnprivileged(run, false) }

// RunIsolated is like RunUnprivileged but uses new namespaces, in which tests can create networks and
// file systems. See packages network and powercut.
func RunIsolated(run func() int) int { return runUnprivileged(run, true) }

func runUnprivileged(run func() int, apart bool) int {
	code, err := unprivilegedUser(run, apart)
	if err != nil {
		fmt.Fprintln(os.Stderr, "harness:", err)
		return 2
	}
	return code
}

func unprivilegedUser(run func() int, apart bool) (int, error) {
	if err := findBinaries(); err != nil {
		return 0, err
	}
	os.Setenv("PGBIN", PGBin())
	scratch, err := os.MkdirTemp(scratchParent(), "stolon-harness-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(scratch)
	defer killLeftovers(scratch)
	if os.Geteuid() == 0 {
		return reexec(scratch, apart)
	}
	os.Setenv("TMPDIR", scratch)
	if !apart || network.IsIsolated() {
		return run(), nil
	}
	copies, err := copyPrograms(scratch)
	if err != nil {
		return 0, err
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), copies...)
	network.Isolate(cmd, os.Geteuid(), os.Getegid())
	return runChild(cmd)
}

// reexec runs this program as an ordinary user.
func reexec(scratch string, apart bool) (int, error) {
	name := os.Getenv("STOLON_TEST_USER")
	if name == "" {
		name = "postgres"
	}
	who, err := user.Lookup(name)
	if err != nil {
		return 0, fmt.Errorf("%w; PostgreSQL refuses to run as root: make this user or name another with STOLON_TEST_USER",
			err)
	}
	uid, _ := strconv.Atoi(who.Uid) // numbers on Linux
	gid, _ := strconv.Atoi(who.Gid)
	bin, tmp := filepath.Join(scratch, "bin"), filepath.Join(scratch, "tmp")
	if err := errors.Join(
		os.Chmod(scratch, 0o755),
		os.Mkdir(bin, 0o755),
		os.Mkdir(tmp, 0o700),
		os.Chown(tmp, uid, gid),
	); err != nil {
		return 0, err
	}
	self := filepath.Join(bin, "test")
	if err := copyProgram("/proc/self/exe", self); err != nil {
		return 0, err
	}
	copies, err := copyPrograms(bin)
	if err != nil {
		return 0, err
	}
	cmd := exec.Command(self, os.Args[1:]...)
	cmd.Dir = tmp
	cmd.Env = slices.Concat(os.Environ(), copies, []string{"HOME=" + tmp, "STOLON_TEST_SCRATCH=" + tmp})
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	if apart {
		network.Isolate(cmd, uid, gid)
		stop, err := powercut.Serve(cmd, scratch)
		if err != nil {
			return 0, err
		}
		defer stop()
	}
	return runChild(cmd)
}

// copyPrograms copies the binaries to the directory bin, so that a later build doesn't replace them. It returns the
// environment variables that select the copies.
func copyPrograms(bin string) (env []string, err error) {
	etcd, err := servers.EtcdBinary()
	if err != nil {
		return nil, err
	}
	os.Setenv("ETCD_BIN", etcd)
	copied := append(slices.Clone(programs), struct{ env, name string }{"ETCD_BIN", "etcd"})
	if os.Getenv("CONSUL_BIN") != "" {
		copied = append(copied, struct{ env, name string }{"CONSUL_BIN", "consul"})
	}
	for _, p := range copied {
		from := os.Getenv(p.env)
		to := filepath.Join(bin, p.name)
		if err := copyProgram(from, to); err != nil {
			return nil, err
		}
		env = append(env, p.env+"="+to)
	}
	if os.Getenv("STOLON_TEST_STORE_BACKEND") == servers.Kubernetes {
		from := filepath.Join(os.Getenv("KUBERNETES_BIN"), "kube-apiserver")
		if err := copyProgram(from, filepath.Join(bin, "kube-apiserver")); err != nil {
			return nil, err
		}
		env = append(env, "KUBERNETES_BIN="+bin)
	}
	return env, nil
}

// runChild runs the re-executed program and returns its exit status.
func runChild(cmd *exec.Cmd) (int, error) {
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGTERM
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, unix.SIGINT, unix.SIGTERM, unix.SIGQUIT)
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	go func() {
		for s := range signals {
			_ = cmd.Process.Signal(s) // it may have ended
		}
	}()
	var exit *exec.ExitError
	if err := cmd.Wait(); err != nil && !errors.As(err, &exit) {
		return 0, err
	}
	code := cmd.ProcessState.ExitCode()
	if code < 0 {
		code = 2
	}
	return code, nil
}

// UsePrograms selects the binaries in dir as those under test. Call it before RunUnprivileged or RunIsolated.
func UsePrograms(dir string) {
	for _, p := range programs {
		os.Setenv(p.env, filepath.Join(dir, p.name))
	}
}

// findBinaries sets the environment variable of every binary under test.
func findBinaries() error {
	built := false
	for _, p := range programs {
		if os.Getenv(p.env) != "" {
			continue
		}
		repo, err := servers.Repository()
		if err != nil {
			return fmt.Errorf("%w; set %s", err, p.env)
		}
		if !built {
			if out, err := exec.Command(filepath.Join(repo, "build")).CombinedOutput(); err != nil {
				return fmt.Errorf("./build: %w\n%s", err, out)
			}
			built = true
		}
		os.Setenv(p.env, filepath.Join(repo, "bin", p.name))
	}
	return nil
}

func scratchParent() string {
	if dir := os.Getenv("STOLON_TEST_SCRATCH"); dir != "" {
		return dir
	}
	const memory = "/dev/shm"
	var st unix.Statfs_t
	if err := unix.Statfs(
		memory,
		&st,
	); err == nil && st.Bavail*uint64(st.Bsize) > minTmpfsSpace &&
		unix.Access(memory, unix.W_OK) == nil {
		return memory
	}
	return "" // TMPDIR or /tmp
}

func copyProgram(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	if _, err := io.Copy(out, in); err != nil {
		out.Close()
		return err
	}
	return out.Close()
}

// killLeftovers kills processes whose working directory is below dir: PostgreSQL instances of tests
// that were interrupted before their cleanup.
func killLeftovers(dir string) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return
	}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		if cwd, err := os.Readlink("/proc/" + e.Name() + "/cwd"); err == nil && strings.HasPrefix(cwd, dir+"/") {
			_ = unix.Kill(pid, unix.SIGKILL) // it may have ended
		}
	}
}

// PGBin is the directory of PostgreSQL's programs: $PGBIN, or the newest of Debian's.
func PGBin() string {
	if dir := os.Getenv("PGBIN"); dir != "" {
		return dir
	}
	dirs, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // a constant pattern
	if len(dirs) == 0 {
		return ""
	}
	return dirs[len(dirs)-1]
}

// MajorVersion returns the major version of the programs in PGBin, such as 15. It fails the test on an error.
func MajorVersion(t testing.TB) int {
	t.Helper()
	out, err := exec.Command(filepath.Join(PGBin(), "postgres"), "--version").Output()
	major, _, parseErr := conf.ParseVersion(string(out))
	if err := errors.Join(err, parseErr); err != nil {
		t.Fatalf("determine the version of PostgreSQL: %v", err)
	}
	return major
}

// FullSize reports whether $STOLON_TEST_FULL_SIZE asks for the long form of the tests that have one.
func FullSize() bool { return os.Getenv("STOLON_TEST_FULL_SIZE") != "" }

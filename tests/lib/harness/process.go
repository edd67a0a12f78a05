package harness

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/servers"
)

// stopTimeout bounds a graceful shutdown.
const stopTimeout = 40 * time.Second

// A Process is a program that can be started repeatedly. All its runs write to one log.
type Process struct {
	Name string
	// Relay is between the process and the store; nil for none.
	Relay *servers.Relay
	// Env is added to its environment at the next start.
	Env []string

	t     testing.TB
	place servers.Place
	bin   string
	env   func() []string // returns additional environment variables; may be nil
	log   string
	pipe  *LogPipe // nil if it writes to the log directly
	cmd   *exec.Cmd
	done  chan struct{} // closed when it has ended

	metricsAddress string // "" if it serves none
}

func newProcess(t testing.TB, dir string, place servers.Place, name, bin string) *Process {
	p := &Process{Name: name, t: t, place: place, bin: bin, log: filepath.Join(dir, name+".log")}
	t.Cleanup(func() {
		p.terminate(unix.SIGKILL)
		if t.Failed() || os.Getenv("STOLON_TEST_LOGS") != "" {
			p.showLog()
		}
	})
	return p
}

func (p *Process) start(args ...string) {
	p.t.Helper()
	if p.Running() {
		p.t.Fatalf("%s is started but runs", p.Name)
	}
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		p.t.Fatal(err)
	}
	defer log.Close()
	if p.metricsAddress != "" {
		args = append(args, "--metrics-listen-address="+p.metricsAddress)
	}
	p.cmd = p.place.Command(p.bin, args...)
	p.cmd.Env = slices.DeleteFunc(p.cmd.Environ(), namesProgram)
	p.cmd.Env = append(p.cmd.Env, "KUBERNETES_SERVICE_HOST=") // the tests may run in a pod
	p.cmd.Env = append(p.cmd.Env, p.Env...)
	p.cmd.Stdout, p.cmd.Stderr = log, log
	if p.pipe != nil {
		p.cmd.Stdout, p.cmd.Stderr = p.pipe.writer, p.pipe.writer
	}
	if p.env != nil {
		p.cmd.Env = append(p.cmd.Environ(), p.env()...)
	}
	// In a session of its own, it gets the same share of the CPUs as a store or a process of PostgreSQL.
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: unix.SIGTERM}
	if err := p.cmd.Start(); err != nil {
		p.t.Fatalf("start %s: %v", p.Name, err)
	}
	cmd, done := p.cmd, make(chan struct{})
	p.done = done
	go func() {
		defer close(done)
		_ = cmd.Wait() // the exit status is in ProcessState
	}()
}

// namesProgram reports whether an environment variable selects a program under test. The program would warn about it.
func namesProgram(variable string) bool {
	for _, program := range programs {
		if strings.HasPrefix(variable, program.env+"=") {
			return true
		}
	}
	return false
}

// Running reports whether the process runs, or is frozen.
func (p *Process) Running() bool {
	if p.done == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// PID returns the pid of the latest run.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// CPUTime returns the CPU time that a running process has used in user and kernel mode, without its children.
func CPUTime(t testing.TB, pid int) time.Duration {
	t.Helper()
	var used unix.Timespec
	clock := int32(^pid<<3 | 2) // as clock_getcpuclockid(3) calculates it
	if err := unix.ClockGettime(clock, &used); err != nil {
		t.Fatalf("read the CPU time of process %d: %v", pid, err)
	}
	return time.Duration(used.Nano())
}

// Stop shuts the process down gracefully and waits for it to exit.
func (p *Process) Stop() {
	p.t.Helper()
	if !p.terminate(unix.SIGTERM) {
		p.t.Errorf("%s had to be killed, it did not stop within %s", p.Name, stopTimeout)
	}
}

// Kill kills the process, even if it is frozen.
func (p *Process) Kill() { p.terminate(unix.SIGKILL) }

// Freeze sends SIGSTOP, and returns when all threads have stopped.
func (p *Process) Freeze() {
	p.t.Helper()
	p.signal(unix.SIGSTOP)
	p.awaitStopped(p.PID())
}

// awaitStopped waits until every thread of the process has taken its SIGSTOP.
func (p *Process) awaitStopped(pid int) {
	p.t.Helper()
	Await(p.t, 5*time.Second, fmt.Sprintf("process %d stands still", pid), func() (string, bool) {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // none when it has ended
		for _, path := range threads {
			if state, _ := stat(path); state != "" && state != "T" && state != "Z" {
				return state, false
			}
		}
		return "", true
	})
}

// stat is the state of a process or thread and its parent, both "" when it has
// ended.
func stat(path string) (state, parent string) {
	b, _ := os.ReadFile(path)
	// pid (name) state parent
	f := strings.Fields(string(b)[strings.LastIndex(string(b), ")")+1:])
	if len(f) < 2 {
		return "", ""
	}
	return f[0], f[1]
}

// Resume undoes Freeze.
func (p *Process) Resume() { p.signal(unix.SIGCONT) }

// AwaitExit waits until the process exits, and returns its exit status.
func (p *Process) AwaitExit(timeout time.Duration) int {
	p.t.Helper()
	select {
	case <-p.done:
	case <-time.After(timeout):
		p.t.Fatalf("%s still runs after %s", p.Name, timeout)
	}
	return p.cmd.ProcessState.ExitCode()
}

func (p *Process) signal(sig syscall.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(sig); err != nil {
		p.t.Fatalf("%s to %s: %v", sig, p.Name, err)
	}
}

// terminate sends a signal and reports whether the process exited.
func (p *Process) terminate(sig syscall.Signal) bool {
	if !p.Running() {
		return true
	}
	_ = p.cmd.Process.Signal(sig) // it may have ended
	select {
	case <-p.done:
		return true
	case <-time.After(stopTimeout):
		_ = p.cmd.Process.Kill()
		<-p.done
		return false
	}
}

// Metric returns the value of a metric without labels. It requires Options.Metrics.
func (p *Process) Metric(name string) (value float64) {
	p.t.Helper()
	_, rest, _ := strings.Cut(p.Get("/metrics"), "\n"+name+" ")
	if _, err := fmt.Sscan(rest, &value); err != nil {
		p.t.Fatalf("metric %s of %s: %v", name, p.Name, err)
	}
	return value
}

// Get returns what the process serves at a path of its metrics' port. It requires Options.Metrics.
func (p *Process) Get(path string) string {
	p.t.Helper()
	resp, err := (&http.Client{Timeout: queryTimeout}).Get("http://" + p.metricsAddress + path)
	if err != nil {
		p.t.Fatalf("%s of %s: %v", path, p.Name, err)
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		p.t.Fatalf("%s of %s: %s, %v", path, p.Name, resp.Status, err)
	}
	return string(body)
}

// Log returns the process's complete log.
func (p *Process) Log() string {
	b, err := os.ReadFile(p.log)
	if err != nil && !os.IsNotExist(err) {
		p.t.Fatal(err)
	}
	return string(b)
}

// Mark returns the current end of the log.
func (p *Process) Mark() int { return len(p.Log()) }

// Logged reports whether text was logged after mark.
func (p *Process) Logged(mark int, text string) bool { return strings.Contains(p.Log()[mark:], text) }

// AwaitLog waits until text is logged after mark.
func (p *Process) AwaitLog(timeout time.Duration, mark int, text string) {
	p.t.Helper()
	Await(p.t, timeout, fmt.Sprintf("%s logs %q", p.Name, text), func() (string, bool) {
		return "", p.Logged(mark, text)
	})
}

// WantLog fails the test if text was not logged.
func (p *Process) WantLog(text string) {
	p.t.Helper()
	if !p.Logged(0, text) {
		p.t.Errorf("%s has not logged %q", p.Name, text)
	}
}

func (p *Process) showLog() {
	b, err := os.ReadFile(p.log)
	if err != nil {
		return
	}
	if path := keepFile(p.t, p.Name+".log", b); path != "" {
		p.t.Logf("log of %s: %s", p.Name, path)
		return
	}
	lines := bytes.Split(bytes.TrimSpace(b), []byte("\n"))
	p.t.Logf("log of %s, last of %d lines:\n%s", p.Name, len(lines),
		bytes.Join(lines[max(0, len(lines)-60):], []byte("\n")))
}

// keepFile saves a file of a failed test below $STOLON_TEST_LOGS, and returns its path, or "" if that is not possible.
// The name gets a number if another cluster of the test has used it.
func keepFile(t testing.TB, name string, content []byte) string {
	root := os.Getenv("STOLON_TEST_LOGS")
	dir := filepath.Join(root, filepath.FromSlash(t.Name()))
	if root == "" || os.MkdirAll(dir, 0o755) != nil {
		return ""
	}
	if taken, _ := filepath.Glob(filepath.Join(dir, name+"*")); len(taken) > 0 {
		name = fmt.Sprint(name, ".", len(taken)+1)
	}
	path := filepath.Join(dir, name)
	if os.WriteFile(path, content, 0o644) != nil {
		return ""
	}
	return path
}

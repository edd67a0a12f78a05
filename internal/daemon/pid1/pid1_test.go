package pid1

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestMain lets the test binary act as process 1, or as its child.
func TestMain(m *testing.M) {
	if script := os.Getenv("PID1_TEST_SCRIPT"); script != "" {
		if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil { // as process 1 is
			panic(err)
		}
		os.Exit(supervise([]string{"/bin/sh", "-c", script}, os.Stderr))
	}
	os.Exit(m.Run())
}

// startPID1 starts a process that acts as process 1, with a child that runs the script.
// In the script, $FILE is the name of a file that does not exist yet.
func startPID1(t *testing.T, script string) (cmd *exec.Cmd, lines *bufio.Reader) {
	t.Helper()
	cmd = exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "PID1_TEST_SCRIPT="+script, "FILE="+filepath.Join(t.TempDir(), "file"))
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	return cmd, bufio.NewReader(out)
}

func TestSupervise(t *testing.T) {
	tests := []struct {
		name, script string
		signal       syscall.Signal // sent at the line "ready"; 0: none
		output       string         // after it
		status       int
	}{
		{name: "returns the status", script: "exit 7", status: 7},
		{
			name:   "forwards signals",
			script: `trap 'echo hup; exit 3' HUP; echo ready; while :; do sleep 0.1; done`,
			signal: syscall.SIGHUP, output: "hup\n", status: 3,
		},
		{
			name:   "restarts a killed child",
			script: `[ -e "$FILE" ] && echo again && exit 0; touch "$FILE"; kill -9 $$`,
			output: "again\n",
		},
		{name: "does not restart after SIGTERM", script: `echo ready; exec sleep 60`, signal: syscall.SIGTERM, status: 1},
		{
			name: "stops the orphans of a crashed child",
			// "; true" keeps the outer shell from executing the inner one in its own process.
			script: `sh -c 'trap "echo graceful; exit" INT; kill -9 $PPID; echo ready; while :; do sleep 0.1; done'; true`,
			signal: syscall.SIGTERM, output: "graceful\n", status: 1,
		},
		{
			name: "reaps orphans",
			// The inner shell's child outlives it, and is a zombie until process 1 reaps it.
			script: `orphan=$(sh -c 'sleep 0.2 >&2 & echo $!'); while [ -e /proc/$orphan ]; do sleep 0.05; done; echo gone`,
			output: "gone\n",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			cmd, lines := startPID1(t, tt.script)
			if tt.signal != 0 {
				if line, err := lines.ReadString('\n'); line != "ready\n" {
					t.Fatalf("read %q, %v", line, err)
				}
				if err := cmd.Process.Signal(tt.signal); err != nil {
					t.Fatal(err)
				}
			}
			var out strings.Builder
			if _, err := lines.WriteTo(&out); err != nil {
				t.Error(err)
			}
			_ = cmd.Wait() // the exit code is checked below
			if got := cmd.ProcessState.ExitCode(); got != tt.status || out.String() != tt.output {
				t.Errorf("status %d, output %q, want %d, %q", got, out.String(), tt.status, tt.output)
			}
		})
	}
}

func TestStopSignalBeforeStartReachesChild(t *testing.T) {
	c := newChild()
	c.signal(syscall.SIGTERM)
	if err := c.start([]string{"/bin/sleep", "60"}); err != nil {
		t.Fatal(err)
	}
	state, err := c.process.Wait()
	if err != nil || state.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("the child exited with %v, %v, want SIGTERM", state, err)
	}
}

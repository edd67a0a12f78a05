package daemon

import (
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"
)

// TestMain lets the test binary act as a daemon that receives signals.
func TestMain(m *testing.M) {
	if os.Getenv("DAEMON_TEST_HANGUP") != "" {
		handled := make(chan bool)
		stop := handleSIGHUP(func() { handled <- true })
		os.Stdout.WriteString("ready\n")
		<-handled
		stop()
		os.Exit(0)
	}
	if os.Getenv("DAEMON_TEST_SIGNALS") == "" {
		os.Exit(m.Run())
	}
	ctx, stop := Context(func() { os.Exit(7) })
	os.Stdout.WriteString("ready\n")
	<-ctx.Done()
	os.Stdout.WriteString("ended\n")
	if os.Getenv("DAEMON_TEST_SIGNALS") == "2" {
		time.Sleep(time.Minute) // a graceful shutdown that takes too long
	}
	stop()
	os.Exit(0)
}

func TestFirstSignalCancelsContextAndSecondExits(t *testing.T) {
	for signals, want := range map[string]int{"1": 0, "2": 7} {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), "DAEMON_TEST_SIGNALS="+signals)
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		defer cmd.Process.Kill()
		read := func(want string) {
			t.Helper()
			b := make([]byte, len(want))
			if _, err := io.ReadFull(out, b); err != nil || string(b) != want {
				t.Fatalf("read %q, %v, want %q", b, err, want)
			}
		}
		read("ready\n")
		cmd.Process.Signal(syscall.SIGTERM)
		read("ended\n")
		if signals == "2" {
			cmd.Process.Signal(os.Interrupt)
		}
		cmd.Wait()
		if got := cmd.ProcessState.ExitCode(); got != want {
			t.Errorf("after %s signals exit code %d, want %d", signals, got, want)
		}
	}
}

func TestDaemonSurvivesSIGHUP(t *testing.T) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "DAEMON_TEST_HANGUP=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // without a terminal
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Process.Kill()
	if _, err := io.ReadFull(out, make([]byte, len("ready\n"))); err != nil {
		t.Fatal(err)
	}
	cmd.Process.Signal(syscall.SIGHUP)
	if err := cmd.Wait(); err != nil {
		t.Errorf("the daemon exited with %v, want that it handles the signal", err)
	}
}

func TestStopRestoresSignalHandling(t *testing.T) {
	ctx, stop := Context(func() { t.Error("forced") })
	stop()
	if ctx.Err() == nil {
		t.Error("the context is not cancelled")
	}
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGTERM) // or the signal would kill the test
	defer signal.Stop(c)
	syscall.Kill(os.Getpid(), syscall.SIGTERM)
	<-c
}

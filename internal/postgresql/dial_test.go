package postgresql

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/impostor"
)

// asPostmaster makes i take process pid for its running postmaster.
func asPostmaster(i *Instance, pid int) {
	i.postmaster = &postmaster{pid: pid, exited: make(chan struct{})}
}

func TestLocalSessionsTalkOnlyToThePostmaster(t *testing.T) {
	other := exec.Command("sleep", "60")
	must(t, other.Start())
	defer func() {
		_ = other.Process.Kill()
		_ = other.Wait() // it was killed
	}()
	for _, network := range []string{"unix", "tcp"} {
		for name, pid := range map[string]int{"listener": os.Getpid(), "other": other.Process.Pid, "none": 0} {
			t.Run(network+"-"+name, func(t *testing.T) {
				i := instance(t)
				i.major = 15
				if pid != 0 {
					asPostmaster(i, pid)
				}
				var server *impostor.Server
				if network == "unix" {
					i.o.SocketDir = t.TempDir()
					server = impostor.Listen(t, network, i.socketIn(i.o.SocketDir), impostor.NoAuthentication(), nil)
				} else {
					server = impostor.Listen(t, network, "127.0.0.1:0", impostor.NoAuthentication(), nil)
					i.o.ListenAddress, i.o.Port, _ = net.SplitHostPort(server.Addr().String())
				}

				want := name == "listener"
				if err := i.CheckLogin(t.Context()); (err == nil) != want {
					t.Errorf("CheckLogin = %v, want success: %t", err, want)
				}
				if err := i.ProbeConnection(t.Context()); (err == nil) != want {
					t.Errorf("Accept = %v, want success: %t", err, want)
				}
				if got := server.Startups(); !want && len(got) > 0 {
					t.Errorf("the impostor received %q", got)
				}
			})
		}
	}
}

func TestSocketPlanLeavesOutUnusableDirectories(t *testing.T) {
	i := instance(t)
	exclusive, shared, squatted := t.TempDir(), t.TempDir(), t.TempDir()
	must(t, os.Chmod(exclusive, 0o755))
	must(t, os.Chmod(shared, 0o777))
	must(t, os.Mkdir(i.socketIn(squatted)+".lock", 0o700))
	must(t, os.Mkdir(i.o.DataDir, 0o700))
	must(t, os.Symlink(shared, i.beside(privateSockets)))
	i.o.SocketDir = strings.Join([]string{squatted, shared, "/missing", exclusive}, ",")

	plan := i.planSockets()

	private := plan.all[0]
	if got, want := strings.Join(plan.all, ","), private+","+shared+","+exclusive; got != want {
		t.Errorf("all: got %s, want %s", got, want)
	}
	if got, want := strings.Join(plan.exclusive, ","), private+","+exclusive; got != want {
		t.Errorf("exclusive: got %s, want %s", got, want)
	}
	info, err := os.Lstat(i.beside(filepath.Base(private)))
	if err != nil || info.Mode() != os.ModeDir|0o700 {
		t.Errorf("private directory %s: %v, %v", private, info, err)
	}
}

package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// contender is a way to reach PostgreSQL.
type contender struct {
	name string
	port string
	pid  int // 0 for the direct connection
	// daemon gives it a session of its own, which Linux schedules as a group (autogroup; see sched(7)).
	daemon bool
}

// startHAProxy starts HAProxy with its defaults, which include a thread for each core.
func startHAProxy(t *harness.Script, serverPort string, maxClients int) contender {
	port := strconv.Itoa(servers.Port(t))
	config := servers.TempFile(t, "haproxy.cfg", fmt.Sprintf(`
global
  maxconn %d
listen postgres
  mode tcp
  timeout connect 5s
  timeout client 30m
  timeout server 30m
  bind 127.0.0.1:%s
  server master 127.0.0.1:%s
`, maxClients, port, serverPort))
	return start(t, contender{name: "HAProxy", port: port}, "/usr/sbin/haproxy", "-db", "-f", config)
}

// startPgBouncer starts PgBouncer as c. serverHost is an address, or the directory of a Unix socket.
func startPgBouncer(t *harness.Script, c contender, serverHost, serverPort string) contender {
	c.port = strconv.Itoa(servers.Port(t))
	config := servers.TempFile(t, "pgbouncer.ini", fmt.Sprintf(`
[databases]
%[1]s = host=%[5]s port=%[2]s user=%[1]s
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %[3]s
unix_socket_dir =
auth_type = any
pool_mode = session
default_pool_size = 64
max_client_conn = %[4]d
`, user, serverPort, c.port, idleConnections+100, serverHost))
	return start(t, c, "/usr/sbin/pgbouncer", "-q", config)
}

// start runs a program until the benchmark ends, and waits until it listens on the port of c.
func start(t *harness.Script, c contender, path string, args ...string) contender {
	cmd := exec.Command(path, args...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL, Setsid: c.daemon}
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v; install Debian's packages haproxy and pgbouncer", err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})

	harness.Await(t, 10*time.Second, c.name+" listens", func() (string, bool) {
		conn, err := net.Dial("tcp", "127.0.0.1:"+c.port)
		if err != nil {
			return err.Error(), false
		}
		return "", conn.Close() == nil
	})
	c.pid = cmd.Process.Pid
	return c
}

// cpuTime returns the CPU time that the contender's process has used.
func (c contender) cpuTime(t *harness.Script) time.Duration {
	if c.pid == 0 {
		return 0
	}
	return harness.CPUTime(t, c.pid)
}

// memoryKiB returns the resident memory of the contender's process, without its program and its sockets.
func (c contender) memoryKiB(t *harness.Script) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.pid))
	if err != nil {
		t.Fatal(err)
	}
	return field(t, string(status), "RssAnon:")
}

// openFiles returns the number of file descriptors of the contender's process.
func (c contender) openFiles(t *harness.Script) int {
	dir := fmt.Sprintf("/proc/%d/fd", c.pid)
	if info, err := os.Stat(dir); err == nil && info.Size() > 0 { // since Linux 6.2, and much faster
		return int(info.Size())
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	return len(entries)
}

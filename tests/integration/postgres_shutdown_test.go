//go:build integration

package integration

import (
	"errors"
	"net"
	"os"
	"strconv"
	"testing"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
)

// PostgreSQL waits for the clients that it is going to refuse, until authentication_timeout.
func TestShutdownDoesNotWaitForStalledLogins(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	a.user = map[string]string{"max_connections": "5", "authentication_timeout": "600"}
	a.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})

	const logins = 100
	dir := a.look()
	for range logins {
		conn, err := net.Dial("tcp", net.JoinHostPort(dir.Address, dir.Port))
		a.must(err)
		t.Cleanup(func() { conn.Close() })
	}
	a.await("stalled logins", func() bool { return len(a.serverProcesses()) > logins })
	a.must(a.postmaster.Stop(short(t), postgresql.Fast))
}

// PostgreSQL 13 calls exit(3) in the signal handler of a pending login. If the process was busy, that may deadlock, and
// delay the shutdown until authentication_timeout.
func TestShutdownDoesNotSignalRecentLogins(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	a.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	dir := a.look()

	checkpointer, err := strconv.Atoi(a.query("select pid from pg_stat_activity where backend_type = 'checkpointer'"))
	a.must(err)
	a.must(unix.Kill(checkpointer, unix.SIGSTOP))
	stopped := make(chan error, 1)
	go func() { stopped <- a.postmaster.Stop(short(t), postgresql.Fast) }()
	defer func() { a.must(errors.Join(unix.Kill(checkpointer, unix.SIGCONT), <-stopped)) }()
	a.await("the shutdown has begun", func() bool {
		file, err := proc.ReadPIDFile(a.dataDir.Path())
		return err == nil && file.Status == proc.StatusStopping
	})

	// Together, these logins are pending during several of the keeper's checks.
	const pendingFor, recent = 100 * time.Millisecond, 400 * time.Millisecond
	for spared := 0; spared < 20; {
		began := time.Now()
		conn, err := net.Dial("tcp", net.JoinHostPort(dir.Address, dir.Port))
		a.must(err)
		a.must(conn.SetReadDeadline(time.Now().Add(pendingFor)))
		_, err = conn.Read(make([]byte, 1))
		conn.Close()

		if errors.Is(err, os.ErrDeadlineExceeded) {
			spared++
		} else if age := time.Since(began); age < recent {
			t.Fatalf("a login was terminated after %s: %v", age, err)
		}
	}
}

// A pending login has no process title, but may be all that a shutdown is waiting for.
func TestShutdownLogsLoginsThatDoNotExit(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	a.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	dir := a.look()
	postmaster, err := proc.NewTracker(a.dataDir.Path()).Running()
	a.must(err)

	conn, err := net.Dial("tcp", net.JoinHostPort(dir.Address, dir.Port))
	a.must(err)
	defer conn.Close()
	var logins []int
	a.await("a stalled login", func() bool {
		logins = postmaster.StalledLogins(time.Second)
		return len(logins) == 1
	})

	a.must(unix.Kill(logins[0], unix.SIGSTOP))
	stopped := make(chan error, 1)
	go func() { stopped <- a.postmaster.Stop(short(t), postgresql.Fast) }()
	defer func() { a.must(errors.Join(unix.Kill(logins[0], unix.SIGCONT), <-stopped)) }()
	a.await("the login is logged", func() bool {
		return a.logs.FilterMessageSnippet("logins that do not exit").FilterField(zap.Ints("pids", logins)).Len() > 0
	})
}

func TestShutdownWaitsForWALSenderThatAdvances(t *testing.T) {
	t.Parallel()
	n := newNode(t, "slow", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{})
	n.receiveWAL(t, slowRelay(t, n.options.Port))

	n.query("select pg_logical_emit_message(true, 'test', repeat('x', 60000000))")
	const needed = 4e6 * 8 // more than can be sent within postgresql.SenderShutdownTimeout
	if lag, _ := strconv.Atoi(n.query("select pg_current_wal_lsn() - sent_lsn from pg_stat_replication")); lag < needed {
		t.Fatalf("the sender lags by %d bytes, want at least %d", lag, int(needed))
	}
	n.must(n.postmaster.Stop(short(t), postgresql.Fast))
	if n.logs.FilterMessageSnippet("terminating a WAL sender").Len() > 0 {
		t.Error("the WAL sender was terminated while it advanced")
	}
}

// A WAL sender can't finish before the shutdown checkpoint, which begins when the other processes have exited.
func TestShutdownKeepsWALSenderWhileItWaitsForOthers(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*node) error{
		"stop": func(n *node) error { return n.postmaster.Stop(short(t), postgresql.Fast) },
		"switchover": func(n *node) error {
			_, err := n.postmaster.StopForSwitchover(short(t), "target")
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t, "slow", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
			n.initialise(cluster.NewConfig{})
			n.receiveWAL(t, n.options.Port)
			pids := n.query("select pid from pg_stat_activity where backend_type = 'background writer'")
			writer, _ := strconv.Atoi(pids)
			sender, _ := strconv.Atoi(n.query("select pid from pg_stat_replication"))
			if writer == 0 || sender == 0 {
				t.Fatalf("got the background writer %d and the WAL sender %d", writer, sender)
			}

			n.must(unix.Kill(writer, unix.SIGSTOP))
			stopped := make(chan error, 1)
			go func() { stopped <- stop(n) }()
			time.Sleep(postgresql.SenderShutdownTimeout + 2*time.Second) // the duration of the fault
			if unix.Kill(sender, 0) != nil {
				t.Error("the WAL sender was terminated before the shutdown checkpoint")
			}
			n.must(unix.Kill(writer, unix.SIGCONT))
			n.must(<-stopped)
		})
	}
}

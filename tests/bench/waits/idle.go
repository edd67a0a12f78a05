package main

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/pgwire"
	"stolon/tests/lib/harness"
)

const (
	// idleConnections are opened as far as the limit of open files allows.
	idleConnections = 10000
	// spareFiles is the number of file descriptors that each process keeps for other things than connections.
	spareFiles = 400
	// filesTolerance is how many file descriptors a proxy may open or close for the store and the keepers.
	filesTolerance = 8

	authenticationOK = "R\x00\x00\x00\x08\x00\x00\x00\x00"
	readyForQuery    = "Z\x00\x00\x00\x05I"
)

// measureIdle prints the memory of idle connections, and how long stolon-proxy takes to fence them.
//
// PostgreSQL can't have that many sessions, so the keeper advertises a server that only accepts logins.
// PgBouncer needs none: it gives a client a server connection at its first query.
func measureIdle(t *harness.Script, c *harness.Cluster) {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(unix.RLIMIT_NOFILE, &syscall.Rlimit{Cur: limit.Max, Max: limit.Max}); err != nil {
		t.Fatal(err) // the other proxies inherit it
	}
	n := min(idleConnections, int(limit.Max-spareFiles)/2)
	master, proxy := c.Keepers[0], c.Proxies[0]
	serverPort, stopServer := serveLogins(t)

	fmt.Printf("KiB for each of %d idle connections:\n", n)
	pgbouncer := startPgBouncer(t, contender{name: "PgBouncer"}, "127.0.0.1", master.Port)
	for _, other := range []contender{startHAProxy(t, serverPort, n+10), pgbouncer} {
		for _, conn := range connectIdle(t, other, n) {
			_ = conn.Close()
		}
	}
	stopServer()
	serverPort, stopServer = serveLogins(t)
	defer stopServer()

	proxy.Stop() // the next process has no garbage from the workloads
	master.Flags = []string{"--pg-advertise-port=" + serverPort}
	master.Restart()
	mark := proxy.Mark()
	proxy.Start()
	proxy.AwaitLog(time.Minute, mark, ":"+serverPort)
	own := contender{name: "stolon", port: proxy.Port, pid: proxy.PID()}
	harness.Await(t, time.Minute, "the proxy forwards", func() (string, bool) {
		conn, err := login(own.port, 0)
		return fmt.Sprint(err), err == nil && conn.Close() == nil
	})
	before := own.openFiles(t)
	conns := connectIdle(t, own, n)

	master.Flags = nil
	restarted := make(chan struct{})
	go func() {
		defer close(restarted)
		master.Restart() // with another address, which is another route
	}()
	took := timeFence(t, own, before)
	<-restarted
	for _, conn := range conns {
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Fatalf("after the fence a client read %v, want a reset", err)
		}
	}
	fmt.Printf("stolon fenced them in %s, and has %d open files; %d before they connected\n",
		took.Round(time.Millisecond), own.openFiles(t), before)
}

// timeFence returns the time from when the proxy begins to close its connections until it has only the
// given number of open files.
func timeFence(t *harness.Script, proxy contender, remaining int) time.Duration {
	all, began := proxy.openFiles(t), time.Now()
	for deadline := began.Add(time.Minute); time.Now().Before(deadline); time.Sleep(2 * time.Millisecond) {
		now := time.Now()
		switch open := proxy.openFiles(t); {
		case open >= all-filesTolerance:
			began = now
		case open <= remaining+filesTolerance:
			return time.Since(began)
		}
	}
	t.Fatalf("the proxy still has %d open files, want %d", proxy.openFiles(t), remaining)
	return 0
}

// connectIdle logs in n times, and prints the memory that this has cost the contender.
func connectIdle(t *harness.Script, c contender, n int) []net.Conn {
	before := c.memoryKiB(t)
	conns := make([]net.Conn, n)
	for i := range conns {
		var err error
		if conns[i], err = login(c.port, i); err != nil {
			t.Fatalf("connection %d to %s: %v", i, c.name, err)
		}
	}
	fmt.Printf("  %-26s %10.1f\n", c.name, (c.memoryKiB(t)-before)/float64(n))
	return conns
}

// login connects from one of several addresses, so that neither a limit nor the local ports of one run out.
func login(port string, i int) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+i%64))}}
	conn, err := dialer.Dial("tcp", "127.0.0.1:"+port)
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(2 * time.Minute))

	_, err = conn.Write(pgwire.StartupPacket(user, user))
	var response []byte
	for buf := make([]byte, 1024); err == nil && !bytes.HasSuffix(response, []byte(readyForQuery)); {
		var n int
		n, err = conn.Read(buf)
		response = append(response, buf[:n]...)
	}
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("%w after %q", err, response)
	}
	return conn, nil
}

// serveLogins starts a server that accepts every login and then nothing else. stop closes its connections.
func serveLogins(t *harness.Script) (port string, stop func()) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			defer conn.Close() // no goroutine reads it, which would compete with the fence for the CPU
			if _, err := pgwire.ReadPacket(conn); err == nil {
				_, _ = conn.Write([]byte(authenticationOK + readyForQuery))
			}
		}
	})
	addr, _ := l.Addr().(*net.TCPAddr)
	return strconv.Itoa(addr.Port), func() {
		_ = l.Close()
		accepting.Wait()
	}
}

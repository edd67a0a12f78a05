package client

import (
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
)

// A PostgreSQL that starts up logs each connection as a fatal error.
func TestSampleDoesNotConnectDuringStartupOrShutdown(t *testing.T) {
	dir := testutil.SocketDir(t)
	o := testutil.Options(t)
	o.DataDir, o.SocketDir = dir, dir
	server, err := net.Listen("unix", filepath.Join(dir, ".s.PGSQL.5432"))
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	c := newClient(t, o, os.Getpid())
	for _, status := range []string{"", "1 1\n", "1 1\nstarting\n", "1 1\nstandby \n", "1 1\nstopping\n"} {
		err := os.WriteFile(filepath.Join(dir, "postmaster.pid"), []byte("1\n/x\n1\n5432\n/s\n\n"+status), 0o600)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Sample(t.Context()); !errors.Is(err, errNotReady) {
			t.Errorf("status %q: Sample = %v, want %v", status, err, errNotReady)
		}
	}
	_ = server.(*net.UnixListener).SetDeadline(time.Now().Add(50 * time.Millisecond))
	if conn, err := server.Accept(); err == nil {
		conn.Close()
		t.Error("Sample connected to the server")
	}
}

// A shutdown terminates the keeper's connection. PostgreSQL would reject another one, and log
// that as a fatal error.
func TestSessionDoesNotReconnectDuringShutdown(t *testing.T) {
	for status, want := range map[string]int32{"ready": 2, "stopping": 1} {
		dir := testutil.SocketDir(t)
		o := testutil.Options(t)
		o.DataDir, o.SocketDir = dir, dir
		c := newClient(t, o, os.Getpid())
		server, err := net.Listen("unix", proc.NewSocketLayout(o).Path(dir))
		testutil.Must(t, err)
		defer server.Close()
		var connections atomic.Int32
		go func() {
			for {
				conn, err := server.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				connections.Add(1)
				_, _ = conn.Read(make([]byte, 1024))
				_, _ = io.WriteString(conn, "R\x00\x00\x00\x08\x00\x00\x00\x00Z\x00\x00\x00\x05I") // logged in, ready
			}
		}()
		s := c.shared
		testutil.Must(t, s.run(t.Context(), noQuery))
		testutil.Must(t,
			os.WriteFile(filepath.Join(dir, "postmaster.pid"), []byte("1\n/x\n1\n5432\n/s\n\n1 1\n"+status+"\n"), 0o600))
		if err := s.run(t.Context(), func(context.Context, *sql.Conn) error { return io.EOF }); err == nil {
			t.Errorf("%s: the broken connection returned no error", status)
		}
		if n := connections.Load(); n != want {
			t.Errorf("%s: %d connections, want %d", status, n, want)
		}
	}
}

func TestSampleUsesTheSharedSessionOfAFullServer(t *testing.T) {
	dir := testutil.SocketDir(t)
	o := testutil.Options(t)
	o.DataDir, o.SocketDir = dir, dir
	c := newClient(t, o, os.Getpid())
	server, err := net.Listen("unix", proc.NewSocketLayout(o).Path(dir))
	testutil.Must(t, err)
	defer server.Close()

	const ready = "Z\x00\x00\x00\x05I"
	errorResponse := func(fields string) string {
		return string(binary.BigEndian.AppendUint32([]byte("E"), uint32(len(fields)+6))) + fields + "\x00\x00"
	}
	serve := func(conn net.Conn, replies []string) {
		defer conn.Close()
		for _, reply := range replies {
			_, _ = conn.Read(make([]byte, 1<<16))
			_, _ = io.WriteString(conn, reply)
		}
	}
	go func() {
		replies := []string{
			"R\x00\x00\x00\x08\x00\x00\x00\x00" + ready,
			errorResponse("SERROR\x00CXX000\x00Mqueried") + ready,
		}
		for conn, err := server.Accept(); err == nil; conn, err = server.Accept() {
			go serve(conn, replies)
			replies = []string{errorResponse("SFATAL\x00C53300\x00Mtoo many clients")}
		}
	}()

	testutil.Must(t, c.shared.run(t.Context(), noQuery))
	if _, err := c.Sample(t.Context()); err == nil || !strings.Contains(err.Error(), "queried") {
		t.Errorf("Sample = %v, want the reply to its query", err)
	}
}

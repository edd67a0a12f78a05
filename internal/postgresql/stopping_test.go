package postgresql

import (
	"context"
	"database/sql"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
)

// A stop ends the keeper's own connection. PostgreSQL would refuse another one, and log
// that as a fatal error.
func TestABrokenConnectionIsNotMadeAnewWhileTheServerStops(t *testing.T) {
	for status, want := range map[string]int32{"ready": 2, "stopping": 1} {
		dir, err := os.MkdirTemp("", "s") // short: a socket's path has 107 bytes
		must(t, err)
		defer os.RemoveAll(dir)
		i, err := New(Options{DataDir: dir, SocketDir: dir, Port: "5432", Superuser: "su"})
		must(t, err)
		defer i.Close()
		i.major = 15
		asPostmaster(i, os.Getpid())
		server, err := net.Listen("unix", i.socketIn(dir))
		must(t, err)
		defer server.Close()
		var connections atomic.Int32
		go func() {
			for {
				c, err := server.Accept()
				if err != nil {
					return
				}
				defer c.Close()
				connections.Add(1)
				_, _ = c.Read(make([]byte, 1024))
				_, _ = io.WriteString(c, "R\x00\x00\x00\x08\x00\x00\x00\x00Z\x00\x00\x00\x05I") // logged in, ready
			}
		}()
		s, err := i.localSession()
		must(t, err)
		must(t, s.do(t.Context(), func(context.Context, *sql.Conn) error { return nil }))
		must(t, os.WriteFile(filepath.Join(dir, "postmaster.pid"), []byte("1\n/x\n1\n5432\n/s\n\n1 1\n"+status+"\n"), 0o600))
		if err := s.do(t.Context(), func(context.Context, *sql.Conn) error { return io.EOF }); err == nil {
			t.Errorf("%s: the broken connection is no error", status)
		}
		if n := connections.Load(); n != want {
			t.Errorf("%s: %d connections, want %d", status, n, want)
		}
	}
}

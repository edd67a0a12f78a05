package postgresql

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A PostgreSQL that starts up logs each connection as a fatal error.
func TestAStartingInstanceIsNotAsked(t *testing.T) {
	dir, err := os.MkdirTemp("", "s") // short: a socket's path has 107 bytes
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	server, err := net.Listen("unix", filepath.Join(dir, ".s.PGSQL.5432"))
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	i, err := New(Options{DataDir: dir, SocketDir: dir, Port: "5432", Superuser: "su"})
	if err != nil {
		t.Fatal(err)
	}
	defer i.Close()
	for _, status := range []string{"", "1 1\n", "1 1\nstarting\n", "1 1\nstandby \n", "1 1\nstopping\n"} {
		if err := os.WriteFile(filepath.Join(dir, "postmaster.pid"), []byte("1\n/x\n1\n5432\n/s\n\n"+status), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := i.Sample(context.Background()); !errors.Is(err, errNotServing) {
			t.Errorf("status %q: Sample = %v, want %v", status, err, errNotServing)
		}
	}
	_ = server.(*net.UnixListener).SetDeadline(time.Now().Add(50 * time.Millisecond))
	if c, err := server.Accept(); err == nil {
		c.Close()
		t.Error("it was connected to")
	}
}

// A standby that was away while the password was changed learns of it from its
// primary's WAL. Given up before that, it would be copied again.
func TestAStandbyThatRefusesTheLoginIsWaitedFor(t *testing.T) {
	for _, standby := range []bool{false, true} {
		dir, err := os.MkdirTemp("", "s")
		must(t, err)
		defer os.RemoveAll(dir)
		must(t, os.WriteFile(filepath.Join(dir, "postmaster.pid"), []byte("1\n/x\n1\n5432\n/s\n\n1 1\nready\n"), 0o600))
		if standby {
			must(t, os.WriteFile(filepath.Join(dir, standbySignal), nil, 0o600))
		}
		i, err := New(Options{DataDir: dir, SocketDir: dir, Port: "5432", Superuser: "su"})
		must(t, err)
		defer i.Close()
		i.major = 15
		asPostmaster(i, os.Getpid())
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		server, err := net.Listen("unix", i.socketIn(dir))
		must(t, err)
		defer server.Close()
		go func() {
			for n := 1; ; n++ {
				c, err := server.Accept()
				if err != nil {
					return
				}
				if n == 3 {
					cancel() // it has been waited for
				}
				_, _ = c.Read(make([]byte, 1024))
				const refusal = "SFATAL\x00C28P01\x00Mpassword authentication failed\x00\x00"
				_, _ = c.Write(append([]byte{'E', 0, 0, 0, byte(4 + len(refusal))}, refusal...))
				c.Close()
			}
		}()
		if err := i.WaitReady(ctx); errors.Is(err, context.Canceled) != standby || !standby && !errors.Is(err, ErrLoginRejected) {
			t.Errorf("standby %t: Ready = %v", standby, err)
		}
	}
}

package client

import (
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/pgwire"
	"stolon/internal/postgresql/proc"
	"stolon/tests/lib/impostor"
)

// serve sends reply on each connection, or nothing if it is empty.
func serve(t *testing.T, path, reply string) {
	t.Helper()
	l, err := net.Listen("unix", path)
	testutil.Must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { conn.Close() })
			if reply != "" {
				_, _ = io.ReadFull(conn, make([]byte, len(pgwire.SSLRequest)))
				_, _ = io.WriteString(conn, reply)
				conn.Close()
			}
		}
	}()
}

func TestProbeTriesEachHost(t *testing.T) {
	for name, tt := range map[string]struct {
		dirs     int    // of sockets
		socket   int    // the one that has a socket's file, from 1; 0: none
		reply    string // "": nothing
		accepted bool
		wantErr  string
	}{
		"one socket":                {dirs: 1, socket: 1, reply: "N", accepted: true},
		"the first of two sockets":  {dirs: 2, socket: 1, reply: "S", accepted: true},
		"the second of two sockets": {dirs: 2, socket: 2, reply: "N", accepted: true},
		"no server":                 {dirs: 2, wantErr: "no such file"},
		"the server hangs":          {dirs: 2, socket: 1, wantErr: "deadline exceeded"},
		"the server can't fork":     {dirs: 1, socket: 1, reply: "Ecould not fork", wantErr: "could not fork"},
	} {
		t.Run(name, func(t *testing.T) {
			o := testutil.Options(t)
			var dirs []string
			for range tt.dirs {
				dirs = append(dirs, testutil.SocketDir(t))
			}
			o.SocketDir = strings.Join(dirs, ", ")
			if tt.socket > 0 {
				serve(t, filepath.Join(dirs[tt.socket-1], ".s.PGSQL."+o.Port), tt.reply)
			}
			timeout := 10 * time.Second
			if tt.reply == "" {
				timeout = 50 * time.Millisecond
			}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			err := newClient(t, o, os.Getpid()).ProbeConnection(ctx)
			if (err == nil) != tt.accepted || (err != nil && !strings.Contains(err.Error(), tt.wantErr)) {
				t.Errorf("ProbeConnection = %v, want accepted: %t %q", err, tt.accepted, tt.wantErr)
			}
		})
	}
}

func TestClientConnectsOnlyToThePostmaster(t *testing.T) {
	other := exec.Command("sleep", "60")
	testutil.Must(t, other.Start())
	defer func() {
		_ = other.Process.Kill()
		_ = other.Wait() // it was killed
	}()
	for name, pid := range map[string]int{"listener": os.Getpid(), "other": other.Process.Pid, "none": 0} {
		t.Run(name, func(t *testing.T) {
			o := testutil.Options(t)
			o.SocketDir = testutil.SocketDir(t)
			server := impostor.Listen(t, "unix", proc.NewSocketLayout(o).Path(o.SocketDir), impostor.NoAuthentication(), nil)

			c := newClient(t, o, pid)
			want := name == "listener"
			if err := c.CheckLogin(t.Context()); (err == nil) != want {
				t.Errorf("CheckLogin = %v, want success: %t", err, want)
			}
			if err := c.ProbeConnection(t.Context()); (err == nil) != want {
				t.Errorf("ProbeConnection = %v, want success: %t", err, want)
			}
			if got := server.Startups(); !want && len(got) > 0 {
				t.Errorf("the impostor received %q", got)
			}
		})
	}
}

package postgresql

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// serve answers each connection as PostgreSQL does, or says nothing.
func serve(t *testing.T, network, address, answer string) net.Addr {
	t.Helper()
	l, err := net.Listen(network, address)
	must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { conn.Close() })
			if answer != "" {
				_, _ = io.ReadFull(conn, make([]byte, len(encryptionRequest)))
				_, _ = io.WriteString(conn, answer)
				conn.Close()
			}
		}
	}()
	return l.Addr()
}

func TestAcceptTriesEachWay(t *testing.T) {
	short := t // a socket's path has 107 bytes at most
	for name, tt := range map[string]struct {
		dirs     int    // of sockets
		socket   int    // the one that has a socket's file, from 1; 0: none
		answer   string // "": nothing
		address  bool   // it listens there too
		accepted bool
		says     string
	}{
		"one socket":                     {dirs: 1, socket: 1, answer: "N", accepted: true},
		"the first of two sockets":       {dirs: 2, socket: 1, answer: "S", accepted: true},
		"the second of two sockets":      {dirs: 2, socket: 2, answer: "N", accepted: true},
		"the socket's file was removed":  {dirs: 2, answer: "N", address: true, accepted: true},
		"it is not there":                {dirs: 2, says: "no such file"},
		"it hangs":                       {dirs: 2, socket: 1, says: "deadline exceeded"},
		"it hangs, and its file is gone": {dirs: 1, address: true, says: "deadline exceeded"},
		"it can't start another process": {dirs: 1, socket: 1, answer: "Ecould not fork", says: "could not fork"},
	} {
		t.Run(name, func(t *testing.T) {
			i := instance(t)
			asPostmaster(i, os.Getpid())
			var dirs []string
			for range tt.dirs {
				dirs = append(dirs, short.TempDir())
			}
			i.o.SocketDir = strings.Join(dirs, ", ")
			if tt.address {
				at := serve(t, "tcp", "127.0.0.1:0", tt.answer).(*net.TCPAddr)
				i.o.ListenAddress, i.o.Port = "0.0.0.0", strconv.Itoa(at.Port)
			}
			if tt.socket > 0 {
				serve(t, "unix", filepath.Join(dirs[tt.socket-1], ".s.PGSQL."+i.o.Port), tt.answer)
			}
			limit := 10 * time.Second
			if tt.answer == "" {
				limit = 50 * time.Millisecond
			}
			ctx, cancel := context.WithTimeout(context.Background(), limit)
			defer cancel()
			err := i.ProbeConnection(ctx)
			if (err == nil) != tt.accepted || err != nil && !strings.Contains(err.Error(), tt.says) {
				t.Errorf("Accept = %v, want accepted: %t %q", err, tt.accepted, tt.says)
			}
		})
	}
}

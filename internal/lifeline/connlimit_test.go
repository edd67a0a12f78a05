package lifeline

import (
	"bufio"
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

func TestConnectionFloodDoesNotEvictSentinel(t *testing.T) {
	l, err := Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan struct{})
	go func() {
		defer close(served)
		Serve(l, "proxy1")
	}()
	defer func() {
		l.Close()
		<-served
	}()
	greeted := func(from string) (net.Conn, *bufio.Reader) {
		t.Helper()
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		conn, err := d.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		conn.SetReadDeadline(time.Now().Add(10 * time.Second))
		r := bufio.NewReader(conn)
		if line, err := r.ReadString('\n'); line != greeting+"proxy1\n" {
			t.Fatalf("from %s: read %q, %v, want the greeting", from, line, err)
		}
		return conn, r
	}
	held, sentinel := greeted("127.0.0.2")
	_, first := greeted("127.0.0.3")
	for range 2 * maxConnections {
		greeted("127.0.0.3")
	}
	greeted("127.0.0.4")
	if _, err := first.ReadByte(); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("evicted connection: %v, want a reset, because the process is alive", err)
	}
	held.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if _, err := sentinel.ReadByte(); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the sentinel's lifeline: %v, want that it stays open", err)
	}
}

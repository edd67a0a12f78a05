//go:build integration

package integration

import (
	"context"
	"io"
	"net"
	"strconv"
	"sync"
	"testing"

	"stolon/tests/lib/servers"
)

// A relay forwards the connections to its port to another port on loopback.
type relay struct {
	listener net.Listener
	port     string
}

// startRelay calls forward for each connection. Both ends are closed when that returns, or when the test ends.
func startRelay(t *testing.T, target string, forward func(r relay, client, server net.Conn)) relay {
	t.Helper()
	port := strconv.Itoa(servers.Port(t))
	listener, err := net.Listen("tcp", "127.0.0.1:"+port)
	must(t, err)
	r := relay{listener, port}
	var connections sync.WaitGroup
	t.Cleanup(func() {
		r.reject()
		connections.Wait()
	})

	serve := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", "127.0.0.1:"+target)
		if err != nil {
			return
		}
		defer server.Close()
		defer context.AfterFunc(t.Context(), func() { _, _ = client.Close(), server.Close() })()
		forward(r, client, server)
	}
	connections.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			connections.Go(func() { serve(client) })
		}
	})
	return r
}

// reject refuses new connections, and keeps the open ones.
func (r relay) reject() { _ = r.listener.Close() }

// forwardAll copies in both directions until one side closes its connection.
func forwardAll(_ relay, client, server net.Conn) {
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	}()
	_, _ = io.Copy(client, server)
}

package daemon

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"stolon/internal/health"
)

// Idle connections to the metrics port are bounded, and keep nobody out.
func TestIdleVisitorsKeepNobodyOut(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	l.Close()
	r, err := Metrics("c", "proxy")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	serve, err := ServeMetrics(ctx, HTTPOptions{Address: address}, http.NewServeMux(), r, health.New())
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error)
	go func() { served <- serve() }()
	var idle []net.Conn
	for range 2 * mostVisitors {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		idle = append(idle, conn)
	}
	got, err := http.Get("http://" + address + "/metrics")
	if err != nil || got.StatusCode != http.StatusOK {
		t.Errorf("GET /metrics = %v, %v", got, err)
	} else {
		got.Body.Close()
	}
	idle[0].SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := idle[0].Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the oldest idle connection: %v, want its end", err)
	}
	cancel()
	if err := <-served; err != nil {
		t.Error(err)
	}
}

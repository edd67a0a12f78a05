package daemon

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"stolon/internal/health"
)

func TestIdleConnectionsAreEvicted(t *testing.T) {
	address := freePort(t)
	r := newRegistry("c", "proxy")
	ctx, cancel := context.WithCancel(t.Context())
	serve, err := listenHTTP(ctx, httpOptions{Address: address}, http.NewServeMux(), r, health.New())
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error)
	go func() { served <- serve() }()
	var idle []net.Conn
	for range 2 * maxHTTPConnections {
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
		t.Errorf("the oldest idle connection: %v, want EOF", err)
	}
	cancel()
	if err := <-served; err != nil {
		t.Error(err)
	}
}

func freePort(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

func get(t *testing.T, url string) (int, string) {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

func TestMetrics(t *testing.T) {
	r := newRegistry("my cluster", "sentinel")
	ctx, cancel := context.WithCancel(t.Context())
	address := freePort(t)
	serve, err := listenHTTP(ctx, httpOptions{Address: address}, http.NewServeMux(), r, health.New())
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- serve() }()
	status, body := get(t, "http://"+address+"/metrics")
	for _, want := range []string{
		`stolon_cluster_identifier{cluster_name="my cluster",component="sentinel"} 1`,
		"\ngo_goroutines ", "\nprocess_open_fds ", "\npromhttp_metric_handler_requests_in_flight ",
	} {
		if status != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("GET /metrics: status %d, no %q", status, want)
		}
	}
	if status, body := get(t, "http://"+address+"/healthz"); status != http.StatusOK {
		t.Errorf("GET /healthz: status %d, %q", status, body)
	}
	if status, _ := get(t, "http://"+address+"/"); status != http.StatusNotFound {
		t.Errorf("GET /: status %d, want 404", status)
	}
	_, err = listenHTTP(t.Context(), httpOptions{Address: address}, http.NewServeMux(), r, health.New())
	if err == nil || !strings.Contains(err.Error(), "--metrics-listen-address "+address) {
		t.Errorf("address in use: got error %v, want one that names the flag and the address", err)
	}
	cancel()
	if err := <-ended; err != nil {
		t.Errorf("serve = %v", err)
	}
}

func TestNothingIsServedWithoutAddress(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	serve, err := listenHTTP(ctx, httpOptions{}, nil, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	cancel()
	if err := serve(); err != nil {
		t.Errorf("serve = %v", err)
	}
}

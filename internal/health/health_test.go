package health

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLoopWithOverdueHeartbeatIsStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := New()
		a, b := h.Loop("a"), h.Loop("b")
		steps := []struct {
			what string
			do   func()
			want []string
		}{
			{"not monitored before the first heartbeat", func() { time.Sleep(time.Hour) }, nil},
			{"within the grace period", func() {
				a.Beat(time.Second)
				b.Beat(time.Hour)
				time.Sleep(time.Second + StallGracePeriod)
			}, nil},
			{"one is overdue", func() { time.Sleep(time.Nanosecond) }, []string{"a"}},
			{"both are overdue", func() { time.Sleep(time.Hour) }, []string{"a", "b"}},
			{"one resumes, one is suspended", func() { a.Beat(time.Second); b.Suspend(); time.Sleep(time.Second) }, nil},
		}
		for _, s := range steps {
			s.do()
			if got := h.Stalled(); !slices.Equal(got, s.want) {
				t.Errorf("%s: Stalled = %q, want %q", s.what, got, s.want)
			}
		}
	})
}

func TestNilHealthIgnoresUpdates(_ *testing.T) {
	var h *Health
	l := h.Loop("a")
	l.Beat(time.Second)
	l.Suspend()
	h.SetWaiting("x")
}

func TestProbes(t *testing.T) {
	h := New()
	mux := http.NewServeMux()
	h.Serve(mux)
	srv := httptest.NewServer(mux)
	defer srv.Close()
	address := srv.Listener.Addr().String()
	_, port, _ := net.SplitHostPort(address)
	check := func(address string, q Probe, want string) {
		t.Helper()
		err := Check(t.Context(), address, q)
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Check(%q, %s) = %v, want %q", address, q, err, want)
		}
	}

	check(address, Liveness, "")
	check(address, Readiness, "not ready: starting")
	h.SetWaiting("")
	check(address, Readiness, "")
	check(":"+port, Readiness, "")
	check("0.0.0.0:"+port, Readiness, "")
	h.Loop("check").Beat(-2 * StallGracePeriod)
	check(address, Liveness, "stalled: check")
	check(address, Readiness, "stalled: check")
	check("nonsense", Liveness, "missing port")

	for path, want := range map[string]int{"/healthz": 503, "/readyz": 503, "/other": 404} {
		for _, method := range []string{"GET", "HEAD", "OPTIONS"} {
			req, err := http.NewRequestWithContext(t.Context(), method, srv.URL+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if resp.StatusCode != want {
				t.Errorf("%s %s: status %d, want %d", method, path, resp.StatusCode, want)
			}
		}
	}

	srv.Close()
	check(address, Liveness, "refused")
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	check(other.Listener.Addr().String(), Liveness, "is it the address of a stolon daemon")
}

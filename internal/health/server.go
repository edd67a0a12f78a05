package health

import (
	"context"
	"fmt"
	"math"
	"net"
	"net/http"
	"strings"

	"stolon/internal/postgresql/wal"
)

// Probe is a health endpoint, identified by its path.
type Probe string

// The probes. They answer with status 200, or with 503 and the reason.
const (
	Liveness  Probe = "/healthz" // no loop has stalled
	Readiness Probe = "/readyz"  // the daemon is live, and can do its work
)

// AnyLag is the maximum lag of a request for /replica without the parameter "lag".
const AnyLag uint64 = math.MaxUint64

// Serve registers the probes on mux. They accept any method, because HAProxy uses OPTIONS by default.
func (h *Health) Serve(mux *http.ServeMux) {
	mux.Handle(string(Liveness), handler(h.whyNotLive))
	mux.Handle(string(Readiness), handler(h.whyNotReady))
}

// ServeRoles registers /primary and /replica, which answer like Patroni's. maxLag is the parameter "lag" of
// the request, in bytes, or AnyLag.
func ServeRoles(mux *http.ServeMux, whyNotPrimary func() string, whyNotReplica func(maxLag uint64) string) {
	mux.Handle("/primary", handler(whyNotPrimary))
	mux.HandleFunc("/replica", func(w http.ResponseWriter, request *http.Request) {
		maxLag := AnyLag
		if text := request.URL.Query().Get("lag"); text != "" {
			var err error
			if maxLag, err = wal.ParseSize(text); err != nil {
				http.Error(w, "lag: "+err.Error(), http.StatusBadRequest)
				return
			}
		}
		handler(func() string { return whyNotReplica(maxLag) })(w, request)
	})
}

// handler answers with status 200 if whyNot returns "", and otherwise with 503 and that reason.
func handler(whyNot func() string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Cache-Control", "no-store")
		if why := whyNot(); why != "" {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprintln(w, why)
			return
		}
		fmt.Fprintln(w, "ok")
	}
}

func (h *Health) whyNotLive() string {
	if names := h.Stalled(); len(names) > 0 {
		return "stalled: " + strings.Join(names, ", ")
	}
	return ""
}

func (h *Health) whyNotReady() string {
	if why := h.whyNotLive(); why != "" {
		return why
	}
	if why := h.Waiting(); why != "" {
		return "not ready: " + why
	}
	return ""
}

// ListenLocal opens the socket that CheckLocal connects to, for the daemon whose HTTP server listens on
// address. It is an abstract Unix socket: like a loopback address it is reachable only from the same
// network namespace, and it needs no writable directory.
func ListenLocal(ctx context.Context, address string) (net.Listener, error) {
	address, err := localAddress(address)
	if err != nil {
		return nil, err
	}
	return new(net.ListenConfig).Listen(ctx, "unix", localSocket(address))
}

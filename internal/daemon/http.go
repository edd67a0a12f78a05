package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	stdlog "log"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/prometheus/exporter-toolkit/web"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"golang.org/x/sync/errgroup"

	"stolon/internal/health"
	"stolon/internal/netutil"
)

// maxHTTPConnections bounds the connections to the HTTP port. Each costs a file descriptor,
// which a proxy's clients or the store connection may need.
const maxHTTPConnections = 32

// newRegistry returns a registry with the metrics that every daemon exposes.
func newRegistry(clusterName, component string) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	promauto.With(r).NewGauge(prometheus.GaugeOpts{
		Name:        "stolon_cluster_identifier",
		Help:        "Always 1; its labels name the cluster and the component.",
		ConstLabels: prometheus.Labels{"cluster_name": clusterName, "component": component},
	}).Set(1)
	return r
}

// httpOptions configure a daemon's HTTP port.
type httpOptions struct {
	// Address is host:port, or "" for no port.
	Address string
	// WebConfigFile configures TLS and authentication for every path, in the format of the
	// Prometheus exporter toolkit. It is read again for each request. "" disables both.
	WebConfigFile string
	// Log receives errors of connections and of reloading WebConfigFile; nil discards them.
	Log *zap.Logger
}

// listenHTTP opens the HTTP port. The caller must call serve, which serves r at /metrics, the
// health checks of h and the other handlers of mux until ctx ends or a listener fails.
//
// With a web configuration the health checks are also served by health.ListenLocal, so that
// --healthcheck needs no credentials and a mistake in that file gets no daemon restarted.
func listenHTTP(
	ctx context.Context, o httpOptions, mux *http.ServeMux, r *prometheus.Registry, h *health.Health,
) (serve func() error, err error) {
	if o.Address == "" {
		return func() error { <-ctx.Done(); return nil }, nil
	}
	if err := web.Validate(o.WebConfigFile); err != nil {
		return nil, fmt.Errorf("invalid --web-config-file %s (see doc/reference/metrics.md): %w", o.WebConfigFile, err)
	}

	port, err := new(net.ListenConfig).Listen(ctx, "tcp", o.Address)
	if err != nil {
		return nil, fmt.Errorf("cannot serve metrics (--metrics-listen-address %s): %w", o.Address, err)
	}
	var local net.Listener
	if o.WebConfigFile != "" {
		local, err = health.ListenLocal(ctx, o.Address)
		if err != nil {
			_ = port.Close()
			return nil, fmt.Errorf("cannot serve health checks (--metrics-listen-address %s): %w", o.Address, err)
		}
	}

	mux.Handle("/metrics", promhttp.InstrumentMetricHandler(r, promhttp.HandlerFor(r, promhttp.HandlerOpts{})))
	h.Serve(mux)
	errorLog := newErrorLog(o.Log)

	return func() error {
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error {
			defer port.Close() // web.Serve leaves it open if the file has become invalid
			logger := slog.New(slog.NewTextHandler(errorLog, &slog.HandlerOptions{Level: slog.LevelWarn}))
			flags := &web.FlagConfig{WebConfigFile: &o.WebConfigFile}
			return web.Serve(port, newServer(ctx, mux, errorLog), flags, logger)
		})
		if local != nil {
			checks := http.NewServeMux()
			h.Serve(checks)
			g.Go(func() error { return newServer(ctx, checks, errorLog).Serve(local) })
		}

		if err := g.Wait(); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("serve metrics on %s: %w", o.Address, err)
		}
		return nil
	}, nil
}

// newServer returns a server that is closed when ctx ends.
func newServer(ctx context.Context, handler http.Handler, log errorLog) *http.Server {
	srv := &http.Server{
		Handler:      handler,
		ConnState:    limitConnections(),
		ErrorLog:     stdlog.New(log, "", 0),
		ReadTimeout:  10 * time.Second,
		WriteTimeout: 30 * time.Second,
		IdleTimeout:  2 * time.Minute,
	}
	context.AfterFunc(ctx, func() { _ = srv.Close() })
	return srv
}

// limitConnections returns an http.Server.ConnState hook that enforces maxHTTPConnections.
func limitConnections() func(net.Conn, http.ConnState) {
	conns := netutil.NewConnLimiter(maxHTTPConnections, abort)
	return func(conn net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			conns.Add(conn)
		case http.StateClosed, http.StateHijacked:
			conns.Remove(conn)
		default:
			conns.SetBusy(conn, state == http.StateActive)
		}
	}
}

// abort closes conn without TLS's closing alert, which would block on a peer that doesn't read.
func abort(conn net.Conn) {
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	_ = conn.Close()
}

// errorLog is an io.Writer that logs the errors of an HTTP server, at most one per minute:
// any client can cause a failed TLS handshake.
type errorLog struct{ log *zap.Logger }

func newErrorLog(log *zap.Logger) errorLog {
	if log == nil {
		return errorLog{zap.NewNop()}
	}
	sample := func(c zapcore.Core) zapcore.Core { return zapcore.NewSamplerWithOptions(c, time.Minute, 1, 0) }
	return errorLog{log.WithOptions(zap.WrapCore(sample))}
}

func (e errorLog) Write(line []byte) (int, error) {
	e.log.Warn("HTTP request failed", zap.String("error", strings.TrimSpace(string(line))))
	return len(line), nil
}

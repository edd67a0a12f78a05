// Package daemon is what the three daemons share around their loops: version,
// signals, identifiers and the server of metrics and health.
package daemon

import (
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"stolon/internal/cluster"
	"stolon/internal/lifeline"
)

// Version is set when the program is built, by ./build.
var Version = "No version defined at build time"

// Program returns what a daemon publishes of itself; metrics is where it serves them.
func Program(metrics string) cluster.Program {
	return cluster.Program{
		Version:    Version,
		Machine:    lifeline.Machine(),
		Host:       lifeline.Host(),
		Metrics:    metrics,
		Supervisor: currentProcess().supervisor(),
	}
}

// Context ends with the first SIGINT or SIGTERM. The second one calls force,
// which ends the process: its sender has no more patience. stop ends the
// context and gives the signals back.
func Context(force func()) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	over, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		select {
		case <-signals:
			cancel()
		case <-over:
			return
		}
		select {
		case <-signals:
			force()
		case <-over:
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		close(over)
		<-ended
		cancel()
	}
}

// NewUID returns a random identifier of 8 hexadecimal digits.
func NewUID() string {
	u := uuid.New()
	return hex.EncodeToString(u[:4])
}

// NewBootUUID returns the identifier of a keeper process.
func NewBootUUID() string { return uuid.NewString() }

// Metrics returns a registry with the metrics that every component exposes.
func Metrics(clusterName, component string) (*prometheus.Registry, error) {
	r := prometheus.NewRegistry()
	id := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "stolon_cluster_identifier", Help: "Always 1; its labels name the cluster and the component.",
		ConstLabels: prometheus.Labels{"cluster_name": clusterName, "component": component},
	})
	id.Set(1)
	for _, c := range []prometheus.Collector{id, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})} {
		if err := r.Register(c); err != nil {
			return nil, fmt.Errorf("metrics: %w", err)
		}
	}
	return r, nil
}

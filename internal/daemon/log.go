package daemon

import (
	"io"
	stdlog "log"
	"os"
	"os/signal"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"stolon/internal/health"
	"stolon/internal/log"
)

// openLog returns the Output for everything that a daemon writes to stderr. The caller must close it.
func openLog(stderr io.Writer) *log.Output {
	out := log.NewOutput(stderr)
	if stderr == os.Stderr {
		stdlog.SetOutput(out) // for libraries, and for the output of users' commands
		// Otherwise Go's runtime ends the process at its first line after the reader has exited. PostgreSQL would inherit
		// the effect of signal.Ignore.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	}
	return out
}

func registerLogMetrics(r prometheus.Registerer, out *log.Output, dependencies *health.DependencyWatcher) {
	promauto.With(r).NewCounterFunc(prometheus.CounterOpts{
		Name: "stolon_log_dropped_lines_total",
		Help: "Lines of the daemon's log that were lost, because they were not read in time or could not be written.",
	}, func() float64 { return float64(out.Dropped()) })
	promauto.With(r).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "stolon_log_stalled",
		Help: "1 while the daemon's standard error is not read, or too slowly.",
	}, func() float64 {
		if dependencies.Current().LogStalled {
			return 1
		}
		return 0
	})
}

package disks

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// diskMetrics are described in doc/reference/metrics.md.
type diskMetrics struct {
	free, size, degraded *prometheus.GaugeVec
	fsync                *prometheus.HistogramVec
}

func newDiskMetrics() diskMetrics {
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
	}
	return diskMetrics{
		free: gauge("stolon_keeper_disk_free_bytes",
			"Free space of a disk that holds the instance's data, WAL, log or a tablespace.", "path"),
		size: gauge("stolon_keeper_disk_size_bytes",
			"Size of a disk that holds the instance's data, WAL, log or a tablespace.", "path"),
		degraded: gauge("stolon_keeper_disk_degraded",
			"1 while the disk is in this state: full, fails, slow or hangs.", "path", "state"),
		fsync: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "stolon_keeper_disk_fsync_seconds",
			Help:    "How long the disk took to store a new block.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 4, 9),
		}, []string{"path"}),
	}
}

// Register registers the metrics of the disks, unless r is nil.
func (d *Monitor) Register(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	m := d.metrics
	return errors.Join(r.Register(m.free), r.Register(m.size), r.Register(m.degraded), r.Register(m.fsync))
}

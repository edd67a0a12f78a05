package monitor

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/diskhealth"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	// measureEvery is how often the disks are measured.
	measureEvery = 5 * time.Second
	// hangsAfter is how long a write may take before it counts as one that doesn't return.
	hangsAfter = 10 * time.Second
)

// Disks measures the disks of the instance. A write to one that hangs doesn't return, and
// nothing ends it: so it is made by a goroutine of its own, of which there is at most one,
// and that no loop waits for.
type Disks struct {
	*log.Transitions
	reader  *clusterview.Reader
	measure func(begin func(path string)) ([]postgresql.Disk, error)
	news    mono.Signal // there is another state
	metrics metrics

	mu      sync.Mutex
	next    string    // the disk that is being measured
	since   mono.Time // for how long it has been
	known   map[string]diskhealth.Health
	volumes []cluster.Volume

	fill map[string]diskhealth.Trend // of take alone
}

// New returns the disks that measure measures, nil for none: see keeper.Options.
func NewDisks(t *log.Transitions, reader *clusterview.Reader, measure func(begin func(path string)) ([]postgresql.Disk, error), news mono.Signal) *Disks {
	return &Disks{Transitions: t, reader: reader, measure: measure, news: news}
}

// metrics are those of doc/metrics.md, by path.
type metrics struct {
	free, size *prometheus.GaugeVec
	fsync      *prometheus.HistogramVec
	degraded   *prometheus.GaugeVec
}

// Register makes the metrics of the disks, and registers them unless r is nil.
func (d *Disks) Register(r prometheus.Registerer) error {
	m := &d.metrics
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "stolon_keeper_disk_" + name, Help: help}, labels)
	}
	m.free = gauge("free_bytes", "Free space of a disk that holds the instance's data, WAL or a tablespace.", "path")
	m.size = gauge("size_bytes", "Size of a disk that holds the instance's data, WAL or a tablespace.", "path")
	m.degraded = gauge("degraded", "1 while the disk is in this state: slow, full, fails or hangs.", "path", "state")
	m.fsync = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "stolon_keeper_disk_fsync_seconds", Help: "How long the disk took to store a new block.", Buckets: prometheus.ExponentialBuckets(0.0005, 4, 9),
	}, []string{"path"})
	if r == nil {
		return nil
	}
	for _, c := range []prometheus.Collector{m.free, m.size, m.degraded, m.fsync} {
		if err := r.Register(c); err != nil {
			return err
		}
	}
	return nil
}

// measured is the outcome of measuring all disks once.
type measured struct {
	disks []postgresql.Disk
	err   error
}

// Run measures the disks until ctx ends.
func (d *Disks) Run(ctx context.Context) {
	if d.measure == nil {
		return
	}
	ticker := time.NewTicker(measureEvery)
	defer ticker.Stop()
	done := make(chan measured, 1) // the goroutine may outlive this loop
	d.start(done)
	for busy := true; ; {
		select {
		case <-ctx.Done():
			return
		case m := <-done:
			busy = false
			d.take(m)
		case <-ticker.C:
			if busy {
				d.noteHanging()
				continue
			}
			busy = true
			d.start(done)
		}
	}
}

func (d *Disks) start(done chan<- measured) {
	d.begin("")
	go func() {
		disks, err := d.measure(d.begin)
		done <- measured{disks, err}
	}()
}

func (d *Disks) begin(path string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next, d.since = path, d.Clock()
}

// take notes what was measured. A disk that is gone, such as that of a tablespace, is
// forgotten.
func (d *Disks) take(m measured) {
	if m.err != nil {
		d.Logger.Debug("some disks could not be measured", zap.Error(m.err))
	}
	set, known, fill := d.reader.View().Settings(), map[string]diskhealth.Health{}, map[string]diskhealth.Trend{}
	var volumes []cluster.Volume
	d.metrics.free.Reset()
	d.metrics.size.Reset()
	for _, disk := range m.disks {
		found := disk.WriteFailure
		if found == "" {
			found = diskhealth.Classify(disk.Volume, set)
			d.metrics.fsync.WithLabelValues(disk.Path).Observe(disk.Fsync.Seconds())
		}
		known[disk.Path] = d.known[disk.Path].Next(found)
		fill[disk.Path] = d.fill[disk.Path].Next(d.Clock(), disk.Free)
		disk.FullIn = fill[disk.Path].FullIn()
		volumes = append(volumes, disk.Volume)
		d.metrics.free.WithLabelValues(disk.Path).Set(float64(disk.Free))
		d.metrics.size.WithLabelValues(disk.Path).Set(float64(disk.Total))
	}
	d.fill = fill
	d.change(known, volumes)
}

// noteHanging notes the disk whose write has not returned for long.
func (d *Disks) noteHanging() {
	d.mu.Lock()
	path, lasts, known, volumes := d.next, d.Clock.Since(d.since), maps.Clone(d.known), d.volumes
	d.mu.Unlock()
	if path == "" || lasts < hangsAfter {
		return
	}
	if known == nil {
		known = map[string]diskhealth.Health{}
	}
	known[path] = known[path].Next(cluster.DiskStalled)
	d.change(known, volumes)
}

// change replaces what is known, and reports which disks have another state.
func (d *Disks) change(known map[string]diskhealth.Health, volumes []cluster.Volume) {
	d.mu.Lock()
	before := d.known
	d.known, d.volumes = known, volumes
	d.mu.Unlock()
	d.metrics.degraded.Reset()
	for path, disk := range known {
		topic, state := "disk "+path, string(disk.State)
		if state == "" {
			d.LogTransition(topic, "", zap.InfoLevel, "the disk is well again", zap.String("path", path))
			continue
		}
		d.metrics.degraded.WithLabelValues(path, state).Set(1)
		d.LogTransition(topic, state, zap.WarnLevel, "a disk is degraded", zap.String("path", path), zap.String("state", state))
	}
	if !slices.Equal(listDegraded(before), listDegraded(known)) {
		d.news.Notify()
	}
}

// listDegraded lists the disks that are not as they should be.
func listDegraded(known map[string]diskhealth.Health) []cluster.DegradedDisk {
	var out []cluster.DegradedDisk
	for _, path := range cluster.SortedKeys(known) {
		if s := known[path].State; s != "" {
			out = append(out, cluster.DegradedDisk{Path: path, State: s})
		}
	}
	return out
}

// Degraded lists the disks that are not as they should be.
func (d *Disks) Degraded() []cluster.DegradedDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return listDegraded(d.known)
}

// Last returns what was last measured.
func (d *Disks) Volumes() []cluster.Volume {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.volumes
}

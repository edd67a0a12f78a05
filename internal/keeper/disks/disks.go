// Package disks measures the free space and the fsync latency of an instance's disks, and concludes which of them are
// full, fail or hang (protocol.md F1). It writes only its own test files.
//
// Start with Monitor.Run. health.go has the state of one disk, saturation.go distinguishes a busy disk from one that
// hangs, and rate.go measures a slow one.
package disks

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	// interval is the time between two measurements of the disks.
	interval = 5 * time.Second
	// hangTimeout is how long a test write may take before its disk counts as hanging, unless that disk is saturated.
	// Only the ticks of interval check it, so it ends just before the second tick after the write began.
	hangTimeout = 2*interval - time.Second
)

// MeasureFunc measures the disks of an instance. See datadir.Reader.MeasureDisks.
type MeasureFunc = func(begin func(path string, written postgresql.WriteCounter)) ([]postgresql.Disk, error)

// Monitor measures the disks. A write to a hung disk can't be interrupted, so measurements run in a goroutine that
// nothing waits for. There is at most one such goroutine.
// Degraded, WALSaturated and Volumes may be called concurrently with Run.
type Monitor struct {
	transitions *log.Transitions
	reader      *clusterview.Reader
	measure     MeasureFunc
	changed     mono.Signal
	metrics     diskMetrics

	mu        sync.Mutex // guards what follows
	current   pendingCall
	counters  map[string]postgresql.WriteCounter // by path; those of the last test writes
	rates     map[string]*writeRate              // by path; has only the disks whose last test write had to wait
	saturated map[string]*saturation             // by path; has only the disks that are saturated
	health    map[string]diskHealth              // by path; replaced, never modified
	volumes   []cluster.Volume                   // of the last completed measurement; replaced, never modified
}

// New returns a monitor of the disks. If measure is nil, it reports none. changed is notified
// when the result of Degraded changes.
func New(t *log.Transitions, reader *clusterview.Reader, measure MeasureFunc, changed mono.Signal) *Monitor {
	return &Monitor{
		transitions: t, reader: reader, measure: measure, changed: changed, metrics: newDiskMetrics(),
		counters: map[string]postgresql.WriteCounter{}, rates: map[string]*writeRate{},
		saturated: map[string]*saturation{},
	}
}

// Degraded lists the disks that are not healthy. servesWrites reports that the instance is a primary whose clients
// can log in and commit.
func (d *Monitor) Degraded(servesWrites bool) []cluster.DegradedDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return degradedDisks(d.health, servesWrites)
}

// Volumes returns the latest measurements.
func (d *Monitor) Volumes() []cluster.Volume {
	d.mu.Lock()
	defer d.mu.Unlock()
	volumes := slices.Clone(d.volumes)
	for i, v := range volumes {
		if rate := d.rates[v.Path]; rate != nil {
			volumes[i].WriteRate = rate.observe(d.transitions.Clock())
		}
	}
	return volumes
}

// measurement is the result of a MeasureFunc.
type measurement struct {
	disks []postgresql.Disk
	err   error
}

// Run measures the disks until ctx ends.
func (d *Monitor) Run(ctx context.Context) {
	if d.measure == nil {
		return
	}
	ticker := time.NewTicker(interval)
	defer ticker.Stop()

	pending := d.startMeasurement() // nil while none is running
	for {
		select {
		case <-ctx.Done():
			return
		case m := <-pending:
			pending = nil
			d.recordMeasurement(m)
		case <-ticker.C:
			if pending == nil {
				pending = d.startMeasurement()
			} else {
				d.detectHang()
			}
		}
	}
}

func (d *Monitor) startMeasurement() <-chan measurement {
	result := make(chan measurement, 1) // the goroutine may outlive Run
	go func() {
		disks, err := d.measure(d.setCurrent)
		d.setCurrent("", nil)
		result <- measurement{disks, err}
	}()
	return result
}

// setCurrent records that the previous call has returned, and that one for the disk at path begins. written is nil
// unless that is the test write. path is "" after the last disk.
func (d *Monitor) setCurrent(path string, written postgresql.WriteCounter) {
	now := d.transitions.Clock()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.observeEndOfCall(now)
	d.observeRate(now, true)

	if written != nil {
		d.counters[path] = written
	}
	d.current = pendingCall{path: path, isWrite: written != nil, began: now}
	d.current.device.counter = d.counters[path]
	d.current.device.observe(now)
}

// recordMeasurement updates the health of the disks. It forgets those that are gone, such as the disk
// of a dropped tablespace.
func (d *Monitor) recordMeasurement(m measurement) {
	if m.err != nil {
		d.transitions.Logger.Debug("some disks could not be measured", zap.Error(m.err))
	}
	settings := d.reader.View().Settings()
	health := map[string]diskHealth{}
	var volumes []cluster.Volume

	d.metrics.free.Reset()
	d.metrics.size.Reset()
	for _, disk := range m.disks {
		state := disk.WriteFailure
		if state == "" {
			state = classifyDisk(disk.Volume, settings)
			d.metrics.fsync.WithLabelValues(disk.Path).Observe(disk.Fsync.Seconds())
		}
		next := d.health[disk.Path].Next(state)
		next.use = disk.Use
		next.writeFailed = disk.WriteFailure != ""
		health[disk.Path] = next
		volumes = append(volumes, disk.Volume)
		d.metrics.free.WithLabelValues(disk.Path).Set(float64(disk.Free))
		d.metrics.size.WithLabelValues(disk.Path).Set(float64(disk.Total))
	}

	d.update(health, volumes)
}

// detectHang is called while a measurement has not returned. It records the disk as slow or hanging if the current call
// has timed out, and as working again if the disk has turned out to be only saturated.
func (d *Monitor) detectHang() {
	now := d.transitions.Clock()
	d.mu.Lock()
	d.observeSaturation(now)
	d.observeRate(now, false)
	call := d.current
	_, isSaturated := d.saturated[call.path]
	d.mu.Unlock()
	if call.path == "" {
		return
	}

	var measured cluster.DiskState
	waited, isUnknown := now.Sub(call.began), call.device.written() == 0
	switch {
	case waited < hangTimeout:
	case isUnknown && waited < d.reader.View().Settings().OverloadTimeout():
		measured = cluster.DiskSlow
	case isUnknown || !isSaturated:
		measured = cluster.DiskHanging
	}

	// A disk that is full or fails stays so, unless it hangs.
	next := d.health[call.path]
	mayChange := next.State == "" || isWaiting(next.State) || measured == cluster.DiskHanging
	if !mayChange || measured == next.State {
		return
	}
	next = next.Next(measured)
	next.writeFailed = measured == cluster.DiskHanging

	health := map[string]diskHealth{}
	maps.Copy(health, d.health)
	health[call.path] = next
	d.update(health, d.volumes)
}

// update replaces the state of all disks, and logs the changes. It is the only writer of that state, and only
// the goroutine of Run calls it. That goroutine may therefore read the state without the lock.
func (d *Monitor) update(health map[string]diskHealth, volumes []cluster.Volume) {
	d.mu.Lock()
	previous := d.health
	d.health = health
	d.volumes = volumes
	d.mu.Unlock()

	d.metrics.degraded.Reset()
	for path, disk := range health {
		topic, state := "disk "+path, string(disk.State)
		if state == "" {
			d.transitions.LogTransition(topic, "", zap.InfoLevel, "the disk is healthy again", zap.String("path", path))
			continue
		}
		d.metrics.degraded.WithLabelValues(path, state).Set(1)
		d.transitions.LogTransition(topic, state, zap.WarnLevel, "a disk is degraded",
			zap.String("path", path), zap.String("state", state))
	}
	if !slices.Equal(degradedDisks(previous, false), degradedDisks(health, false)) {
		d.changed.Notify()
	}
}

func degradedDisks(health map[string]diskHealth, servesWrites bool) []cluster.DegradedDisk {
	var degraded []cluster.DegradedDisk
	for _, path := range slices.Sorted(maps.Keys(health)) {
		if disk := health[path]; disk.State != "" {
			unwritable := disk.isUnwritable(servesWrites)
			degraded = append(degraded, cluster.DegradedDisk{Path: path, State: disk.State, Unwritable: unwritable})
		}
	}
	return degraded
}

package harness

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/lib/pq"

	"stolon/internal/mono"
	"stolon/internal/status"
	"stolon/internal/status/live"
)

const (
	// MaxUnreportedOutage is how long clients may fail while the cluster is shown as healthy (protocol.md I16).
	MaxUnreportedOutage = 15 * time.Second
	// writerRecovery is how long a Writer may need for its next commit after the cluster has recovered.
	writerRecovery = 6 * time.Second
)

// checkStatus fails the test if the status stays healthy while the writer commits nothing, until ctx ends. A status
// that has been healthy for less than writerRecovery may be right although the writer has not committed yet.
func (w *Writer) checkStatus(ctx context.Context, c *Cluster) {
	started := time.Now()
	var healthySince time.Time
	isFailing := func() bool {
		lastAck, lastErr := w.lastOutcome(started)
		return time.Since(lastAck) >= MaxUnreportedOutage-writerRecovery && !isCausedByTest(lastErr)
	}
	for mono.Sleep(ctx, time.Second) {
		failsWhileHealthy := isFailing() && c.isShownHealthy(ctx)
		switch {
		case !failsWhileHealthy || !isFailing(): // the writer may have committed while the status was loaded
			healthySince = time.Time{}
		case healthySince.IsZero():
			healthySince = time.Now()
		case time.Since(healthySince) >= writerRecovery:
			lastAck, lastErr := w.lastOutcome(started)
			c.t.Errorf("the status is healthy, but no row was acknowledged for %s; last error: %v",
				time.Since(lastAck).Round(time.Second), lastErr)
			return
		}
	}
}

// isCausedByTest reports whether a writer's error says nothing about the cluster: the test has stopped the writer's
// proxy while others may be serving, or has replaced the database that had its table.
func isCausedByTest(err error) bool {
	const undefinedTable = "42P01"
	if sqlErr, ok := errors.AsType[*pq.Error](err); ok {
		return sqlErr.Code == undefinedTable
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// lastOutcome returns the time of the last acknowledgement, or started if there was none, and the last error.
func (w *Writer) lastOutcome(started time.Time) (time.Time, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.times) == 0 {
		return started, w.last
	}
	return w.times[len(w.times)-1], w.last
}

// isShownHealthy reports whether "stolonctl status" would call the cluster healthy.
func (c *Cluster) isShownHealthy(ctx context.Context) bool {
	state, err := c.tryState()
	if err != nil {
		return false
	}
	const storeTimeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()

	// The command waits for a write if every heartbeat seems late, and then doesn't blame its own clock.
	opts := live.LoadOptions{Now: time.Now(), SinceLastWrite: MaxUnreportedOutage}
	snapshot, err := live.Load(ctx, c.Store, state, opts)
	return err == nil && snapshot.Status.Condition == status.Healthy
}

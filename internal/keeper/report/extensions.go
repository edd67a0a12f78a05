package report

import (
	"cmp"
	"context"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// extensionPauseFactor is how many times longer than a check of the extensions the pause after it is at least. A check
// connects to every database.
const extensionPauseFactor = 100

// RunExtensionChecks finds the extensions whose files a standby lacks, periodically and for each dry run, until ctx
// ends.
func (r *Reporter) RunExtensionChecks(ctx context.Context) {
	var dueAt mono.Time
	for r.wakeExtensions.Wait(ctx, checkupRetryInterval, nil) {
		s, previous := r.opts.Snapshots.Load(), r.missingExtensions.Get()
		request := cmp.Or(s.Cluster.Requests.Operations[cluster.OpTestConnections].ID, previous.Request)
		start := r.opts.Clock()
		if request == previous.Request && (start < dueAt || s.Cluster.PositionsMatter()) {
			continue
		}

		missing := cluster.MissingExtensions{Request: request}
		if sample := s.Sample(); sample != nil && !sample.Primary && !sample.LoginsBlocked {
			var err error
			if missing.Names, err = r.opts.MissingExtensions(ctx); err != nil {
				r.opts.Log.Debug("cannot check the extensions of every database", zap.Error(err))
			}
			dueAt = start.Add(max(checkupInterval, extensionPauseFactor*r.opts.Clock.Since(start)))
		}
		r.missingExtensions.Set(missing)
		r.opts.Changed.Notify()
	}
}

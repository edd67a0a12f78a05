package health

import (
	"context"
	"time"

	"go.uber.org/zap"

	"stolon/internal/log"
	"stolon/internal/mono"
)

const (
	logPollInterval = time.Second
	// stalledLogPolls is how many consecutive polls must find that the log's reader lags before that is reported.
	stalledLogPolls = 10
)

// WatchLog records cluster.Dependencies.LogStalled until ctx ends. logger writes to out.
//
// Unlike the keeper, PostgreSQL waits at each message while the pipe that they share is full, and so does its
// promotion. So the pipe is enlarged. That loses no line, and leaves room for thousands of messages while an operator
// repairs the reader.
func (w *DependencyWatcher) WatchLog(ctx context.Context, out *log.Output, logger *zap.Logger) {
	for polls := 0; mono.Sleep(ctx, logPollInterval); {
		if out.Lags() {
			polls++
			out.MakeRoom()
		} else {
			polls = 0
		}

		stalled := polls >= stalledLogPolls
		if w.Current().LogStalled && !stalled {
			logger.Warn("the log is read again after a stall", zap.Uint64("droppedLines", out.Dropped()))
		}
		w.mu.Lock()
		w.current.LogStalled = stalled
		w.mu.Unlock()
	}
}

package daemon

import (
	"bytes"
	"net/http"
	"slices"
	"sync"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// logBufferSize is how many bytes of its log a daemon keeps in memory.
const logBufferSize = 256 << 10

// logBuffer keeps the latest lines of a daemon's log and serves them to anybody who can reach the
// HTTP port. So the log must contain neither secrets nor PostgreSQL's own log.
type logBuffer struct {
	mu    sync.Mutex
	lines []byte
}

// Write appends a line, and drops the oldest lines that no longer fit.
func (b *logBuffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.lines = append(b.lines, line...)
	if excess := len(b.lines) - logBufferSize; excess > 0 {
		b.lines = slices.Delete(b.lines, 0, excess+bytes.IndexByte(b.lines[excess:], '\n')+1)
	}
	return len(line), nil
}

func (b *logBuffer) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	b.mu.Lock()
	lines := bytes.Clone(b.lines)
	b.mu.Unlock()

	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write(lines)
}

// tee returns a logger that writes each entry to first and then to second.
func tee(first, second *zap.Logger) *zap.Logger {
	return second.WithOptions(zap.WrapCore(func(c zapcore.Core) zapcore.Core { return zapcore.NewTee(first.Core(), c) }))
}

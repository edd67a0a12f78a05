package world

import (
	"fmt"
	"hash"
	"hash/fnv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// A Trace records the events of a run, with their virtual time.
type Trace struct {
	start      time.Time
	print      func(string) // nil: nothing is printed
	printCalls bool
	logger     *zap.Logger // for the processes; their logs are printed, but not recorded

	mu    sync.Mutex
	lines []string
	hash  hash.Hash64
}

func newTrace(opts Options) *Trace {
	t := &Trace{
		start:      time.Now(),
		print:      opts.Print,
		printCalls: opts.Print != nil && opts.PrintCalls,
		logger:     zap.NewNop(),
		hash:       fnv.New64a(),
	}
	if t.print != nil {
		encoder := zapcore.NewConsoleEncoder(zapcore.EncoderConfig{
			MessageKey:       "m",
			LevelKey:         "l",
			NameKey:          "n",
			EncodeLevel:      zapcore.LowercaseLevelEncoder,
			ConsoleSeparator: " ",
		})
		t.logger = zap.New(zapcore.NewCore(encoder, zapcore.AddSync(logWriter{t}), zapcore.DebugLevel))
	}
	return t
}

// Elapsed returns the virtual time since the start of the run.
func (t *Trace) Elapsed() time.Duration { return time.Since(t.start) }

// Printf records an event.
func (t *Trace) Printf(format string, args ...any) {
	line := t.timestamp() + " " + fmt.Sprintf(format, args...)

	t.mu.Lock()
	_, _ = t.hash.Write([]byte(line)) // never fails
	t.lines = append(t.lines, line)
	t.mu.Unlock()

	if t.print != nil {
		t.print(line)
	}
}

// Debugf prints a detail if Options.PrintCalls is set, and does not record it.
func (t *Trace) Debugf(format string, args ...any) {
	if t.printCalls {
		t.print(t.timestamp() + "         " + fmt.Sprintf(format, args...))
	}
}

// Hash returns a hash of all events. Two runs with the same hash are the same run.
func (t *Trace) Hash() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.hash.Sum64()
}

// Tail returns the last n events.
func (t *Trace) Tail(n int) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lines[max(0, len(t.lines)-n):]
}

func (t *Trace) timestamp() string { return fmt.Sprintf("%12.6f", t.Elapsed().Seconds()) }

type logWriter struct{ trace *Trace }

func (l logWriter) Write(b []byte) (int, error) {
	l.trace.print(l.trace.timestamp() + "     " + strings.TrimRight(string(b), "\n"))
	return len(b), nil
}

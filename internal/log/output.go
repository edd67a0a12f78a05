package log

import (
	"bytes"
	"io"
	"os"
	"sync/atomic"
	"time"
)

const (
	// queuedLines is how many lines an Output keeps for a reader that lags.
	queuedLines = 4096
	// flushTimeout bounds Output.Close.
	flushTimeout = time.Second
)

// An Output writes a daemon's log in the background, so that no daemon waits for the reader of its log. A keeper that
// did would not promote its standby. An Output is safe for concurrent use.
//
// PostgreSQL inherits the keeper's standard error, and writes to it directly, so that it outlives the keeper
// (protocol.md K3). The descriptor must therefore stay blocking: PostgreSQL would lose what a full pipe refuses.
type Output struct {
	file    *os.File    // nil if the destination is no file
	lines   chan []byte // nil ends the goroutine
	flushed chan struct{}
	dropped atomic.Uint64
}

// NewOutput returns an Output that writes to w. The caller must close it.
func NewOutput(w io.Writer) *Output {
	o := &Output{lines: make(chan []byte, queuedLines), flushed: make(chan struct{})}
	o.file, _ = w.(*os.File)

	go func() {
		defer close(o.flushed)
		for line := <-o.lines; line != nil; line = <-o.lines {
			if _, err := w.Write(line); err != nil {
				o.dropped.Add(1)
			}
		}
	}()
	return o
}

// Write queues a line, or drops it if the queue is full. It neither waits nor fails. Each line is written by one call,
// so that it isn't mixed with PostgreSQL's.
func (o *Output) Write(line []byte) (int, error) {
	if len(line) == 0 {
		return 0, nil
	}
	select {
	case o.lines <- bytes.Clone(line):
	default:
		o.dropped.Add(1)
	}
	return len(line), nil
}

// Close waits until the queued lines are written, but for at most a second. Later lines are lost. It leaves the
// destination open.
func (o *Output) Close() {
	timeout := time.After(flushTimeout)
	select {
	case o.lines <- nil:
	case <-timeout:
		return
	}
	select {
	case <-o.flushed:
	case <-timeout:
	}
}

// File returns the destination, or nil if that is no file.
func (o *Output) File() *os.File { return o.file }

// Dropped returns the number of lines for which the queue had no room, or which the destination has refused.
func (o *Output) Dropped() uint64 { return o.dropped.Load() }

// Lags reports whether much of the log is unread at this moment, including what other processes have written.
func (o *Output) Lags() bool { return len(o.lines) > 0 || (o.file != nil && hasBacklog(o.file)) }

// MakeRoom gives the destination the largest buffer that it can have, if it is a pipe that fills up.
func (o *Output) MakeRoom() {
	if o.file != nil && hasBacklog(o.file) {
		enlargePipe(o.file)
	}
}

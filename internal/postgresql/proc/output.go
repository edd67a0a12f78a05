package proc

import (
	"bytes"
	"strings"

	"stolon/internal/log"
)

const (
	tailLines     = 8    // included in the error of a failed command; pg_basebackup writes several after the cause
	maxLineLength = 4096 // bytes; longer lines are truncated
)

// LineWriter splits a program's output into lines, and redacts secrets in them.
type LineWriter struct {
	OnLine func(string) // optional

	partial []byte
	tail    []string
}

// Write implements io.Writer. It never fails.
func (w *LineWriter) Write(b []byte) (int, error) {
	rest := b
	for {
		end := bytes.IndexAny(rest, "\r\n")
		if end < 0 {
			w.buffer(rest)
			return len(b), nil
		}
		w.buffer(rest[:end])
		w.flush()
		rest = rest[end+1:]
	}
}

func (w *LineWriter) buffer(b []byte) {
	w.partial = append(w.partial, b[:min(len(b), maxLineLength-len(w.partial))]...)
}

// flush emits the buffered line.
func (w *LineWriter) flush() {
	line := strings.TrimSpace(string(w.partial))
	w.partial = w.partial[:0]
	if line == "" || strings.Contains(line, "STATEMENT:") { // initdb echoes the statement that sets the password
		return
	}

	line = new(log.Redactor).Text(line) // a user's command may print secrets
	w.tail = append(w.tail, line)
	w.tail = w.tail[max(0, len(w.tail)-tailLines):]
	if w.OnLine != nil {
		w.OnLine(line)
	}
}

package log

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
)

func newPipe(t *testing.T) (reader, writer *os.File) {
	t.Helper()
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		reader.Close()
		writer.Close()
	})
	return reader, writer
}

func TestOutputWritesAllLinesInOrder(t *testing.T) {
	var got, want bytes.Buffer
	out := NewOutput(&got)
	for i := range queuedLines {
		fmt.Fprintln(io.MultiWriter(out, &want), "line", i)
	}
	out.Close()
	if got.String() != want.String() || out.Dropped() != 0 || out.Lags() {
		t.Errorf("wrote %d of %d bytes, dropped %d lines, lags: %t", got.Len(), want.Len(), out.Dropped(), out.Lags())
	}
}

func TestOutputCountsWhatAStalledReaderMisses(t *testing.T) {
	reader, writer := newPipe(t)
	out := NewOutput(writer)
	const lines = 2 * queuedLines
	line := strings.Repeat("x", 99) + "\n"
	for range lines {
		fmt.Fprint(out, line)
	}
	if out.Dropped() == 0 || !out.Lags() {
		t.Fatalf("dropped %d lines, lags: %t", out.Dropped(), out.Lags())
	}

	go func() {
		out.lines <- nil // Close may give up on a busy machine
		<-out.flushed
		writer.Close()
	}()
	read, _ := io.ReadAll(reader)
	if want := strings.Repeat(line, lines-int(out.Dropped())); string(read) != want {
		t.Errorf("read %d bytes, want %d", len(read), len(want))
	}
}

func TestOutputIsClosedWithoutReader(t *testing.T) {
	_, writer := newPipe(t)
	out := NewOutput(writer)
	out.Write(make([]byte, 2*maxPipeBytes))
	out.Close()
	if !out.Lags() {
		t.Error("the pipe is not full")
	}
}

// PostgreSQL fills the pipe, while an idle keeper logs nothing.
func TestOutputNoticesTheBacklogOfOthers(t *testing.T) {
	reader, writer := newPipe(t)
	out := NewOutput(writer)
	defer out.Close()
	full := make([]byte, pipeCapacity(writer))

	out.MakeRoom()
	if got := pipeCapacity(writer); got != len(full) {
		t.Fatalf("an empty pipe was enlarged to %d bytes", got)
	}
	writer.Write(full)
	out.MakeRoom()
	writer.Write(full) // would block otherwise
	if !out.Lags() {
		t.Error("an enlarged pipe hides the backlog")
	}

	io.CopyN(io.Discard, reader, int64(2*len(full)))
	if out.Lags() {
		t.Error("an empty pipe has a backlog")
	}
}

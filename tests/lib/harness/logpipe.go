package harness

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// A LogPipe is the pipe through which a process writes its log, as it does under a container runtime.
type LogPipe struct {
	process        *Process
	reader, writer *os.File
	stalled        bool
	copied         chan struct{} // closed when reading has ended
}

// PipeLog makes the process and its children log through a pipe from its next start on.
func (p *Process) PipeLog() *LogPipe {
	p.t.Helper()
	reader, writer, err := os.Pipe()
	if err != nil {
		p.t.Fatal(err)
	}
	p.pipe = &LogPipe{process: p, reader: reader, writer: writer}
	p.pipe.Resume()
	p.t.Cleanup(func() {
		if p.pipe.stalled {
			p.pipe.Resume() // PostgreSQL must be able to shut down
		}
		writer.Close()
	})
	return p.pipe
}

// Resume copies the pipe to the process's log, until Stall or until all writers have exited.
func (l *LogPipe) Resume() {
	t := l.process.t
	t.Helper()
	log, err := os.OpenFile(l.process.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	l.reader.SetReadDeadline(time.Time{})
	l.stalled = false
	l.copied = make(chan struct{})
	go func() {
		defer close(l.copied)
		defer log.Close()
		if _, err := io.Copy(log, l.reader); err == nil {
			l.reader.Close()
		}
	}()
}

// Stall stops reading the pipe and fills it with spaces, so that the next write of any process blocks.
func (l *LogPipe) Stall() {
	t := l.process.t
	t.Helper()
	l.reader.SetReadDeadline(time.Now())
	<-l.copied
	l.stalled = true

	// The processes share the flags of the writer's descriptor, so the pipe is opened again.
	fd, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", l.writer.Fd()), unix.O_WRONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	for size := os.Getpagesize(); size > 0; {
		if _, err := unix.Write(fd, bytes.Repeat([]byte{' '}, size)); err != nil {
			size /= 2
		}
	}
}

// Break closes the end that is read, as the exit of a reader does.
func (l *LogPipe) Break() {
	l.reader.Close()
	<-l.copied
}

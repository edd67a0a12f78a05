package harness

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
)

// A Script implements testing.TB for programs that use this package outside of "go test".
type Script struct {
	testing.TB // nil: the methods that aren't defined below are unsupported

	mu       sync.Mutex
	failed   bool
	cleanups []func()
}

// Run runs f and then the cleanup functions. It returns an exit status.
func Run(f func(*Script)) int {
	s := &Script{}
	done := make(chan struct{})
	go func() { // Fatal ends the goroutine
		defer close(done)
		defer s.cleanUp()
		f(s)
	}()
	<-done
	if s.Failed() {
		return 1
	}
	return 0
}

func (s *Script) cleanUp() {
	for _, f := range slices.Backward(s.cleanups) {
		f()
	}
}

// Helper does nothing.
func (s *Script) Helper() {}

// Name returns the script's name.
func (s *Script) Name() string { return "script" }

// Cleanup registers f to be called at the end, in reverse order of registration.
func (s *Script) Cleanup(f func()) { s.cleanups = append(s.cleanups, f) }

// TempDir returns a directory that is removed at the end.
func (s *Script) TempDir() string {
	dir, err := os.MkdirTemp("", "script-")
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// Failed reports whether the script has failed.
func (s *Script) Failed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

// Fail marks the script as failed.
func (s *Script) Fail() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = true
}

// Logf prints a formatted message.
func (s *Script) Logf(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }

// Log prints a message.
func (s *Script) Log(args ...any) { fmt.Fprintln(os.Stderr, args...) }

// Errorf is Logf followed by Fail.
func (s *Script) Errorf(format string, args ...any) {
	s.Logf(format, args...)
	s.Fail()
}

// Error is Log followed by Fail.
func (s *Script) Error(args ...any) {
	s.Log(args...)
	s.Fail()
}

// Fatalf is like Errorf, and ends the script.
func (s *Script) Fatalf(format string, args ...any) {
	s.Errorf(format, args...)
	runtime.Goexit()
}

// Fatal is like Error, and ends the script.
func (s *Script) Fatal(args ...any) {
	s.Error(args...)
	runtime.Goexit()
}

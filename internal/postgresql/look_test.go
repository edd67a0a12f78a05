package postgresql

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A disk whose reads hang keeps nobody waiting for long, and is looked at again once it answers.
func TestALookAtADiskThatHangsEnds(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "postgres")
	for _, part := range parts {
		if err := os.MkdirAll(filepath.Join(dir, part), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	hangs := filepath.Join(dir, "PG_VERSION") // reading a pipe waits until somebody writes
	if err := errors.Join(os.Remove(hangs), unix.Mkfifo(hangs, 0o600)); err != nil {
		t.Fatal(err)
	}
	i, err := New(Options{DataDir: dir, Port: "5432", Superuser: "su", RequestTimeout: 50 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := i.Inspect(t.Context()); err == nil || !strings.Contains(err.Error(), "does not answer") {
			t.Errorf("a look at a disk that hangs: %v", err)
		}
	}
	given, up := context.WithCancel(t.Context())
	time.AfterFunc(10*time.Millisecond, up)
	if _, err := i.Inspect(given); !errors.Is(err, context.Canceled) {
		t.Errorf("a look that is given up: %v", err)
	}
	if err := os.WriteFile(hangs, []byte("none"), 0); err != nil { // which ends the read
		t.Fatal(err)
	}
	if err := errors.Join(os.Remove(hangs), os.WriteFile(hangs, []byte("none"), 0o600)); err != nil {
		t.Fatal(err)
	}
	i.o.RequestTimeout = time.Minute
	if l, err := i.Inspect(t.Context()); err != nil || l.Damaged == "" {
		t.Errorf("once the disk answers: %+v, %v", l, err)
	}
}

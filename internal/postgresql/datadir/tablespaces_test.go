package datadir

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"stolon/internal/postgresql/proc"
)

func TestGuardNoticesANewLinkAtOnce(t *testing.T) {
	o := proc.Options{DataDir: t.TempDir()}
	guard := New(o, proc.NewTracker(o.DataDir), nil, nil).TablespaceGuard()
	awaitLink := func(timeout time.Duration) bool {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		return guard.AwaitLink(ctx)
	}
	links := filepath.Join(o.DataDir, "pg_tblspc")
	mkdirErr := os.Mkdir(links, 0o700)
	if _, err := guard.Check(false); errors.Join(mkdirErr, err) != nil {
		t.Fatal(mkdirErr, err)
	}

	if awaitLink(time.Millisecond) {
		t.Error("got a link before there is one")
	}
	if err := os.Symlink("/space", filepath.Join(links, "16384")); err != nil {
		t.Fatal(err)
	}
	if !awaitLink(time.Minute) {
		t.Error("got no link")
	}
}

func TestGuardWithoutAServerSleepsUntilOneStarts(t *testing.T) {
	o := proc.Options{DataDir: t.TempDir()}
	tracker := proc.NewTracker(o.DataDir)
	guard := New(o, tracker, nil, nil).TablespaceGuard()
	if _, err := guard.Check(false); err != nil {
		t.Fatal(err)
	}
	returnsEarly := func(timeout time.Duration) bool {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		guard.AwaitLink(ctx)
		return ctx.Err() == nil
	}

	if returnsEarly(10 * startupInterval) {
		t.Error("the guard polls without a server")
	}
	tracker.Track(&proc.Process{})
	if !returnsEarly(time.Minute) {
		t.Error("the guard sleeps although a server has started")
	}
}

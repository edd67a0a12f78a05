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
	for deadline := time.Now().Add(time.Minute); !awaitLink(time.Minute); { // without a server, it returns early
		if time.Now().After(deadline) {
			t.Fatal("got no link")
		}
	}
}

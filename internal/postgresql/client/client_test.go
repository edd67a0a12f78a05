package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
)

// newClient returns a client that takes process pid for the running postmaster. With pid 0 none is
// running.
func newClient(t *testing.T, o proc.Options, pid int) *Client {
	t.Helper()
	tracker := proc.NewTracker(o.DataDir)
	if pid != 0 {
		process, err := proc.Open(pid)
		testutil.Must(t, err)
		tracker.Track(process)
	}
	c, err := New(o, tracker, proc.NewRunner(o.BinDir))
	testutil.Must(t, err)
	t.Cleanup(c.Close)
	return c
}

func TestNewNamesTheInvalidField(t *testing.T) {
	good := proc.Options{DataDir: "/x/postgres", Port: "5432", Superuser: "su"}
	for field, edit := range map[string]func(*proc.Options){
		"":          func(o *proc.Options) {},
		"DataDir":   func(o *proc.Options) { o.DataDir = "postgres" },
		"port":      func(o *proc.Options) { o.Port = "54a" },
		"Superuser": func(o *proc.Options) { o.Superuser = "" },
	} {
		o := good
		edit(&o)
		_, err := New(o, proc.NewTracker(o.DataDir), proc.NewRunner(""))
		if (err == nil) != (field == "") || err != nil && !strings.Contains(err.Error(), field) {
			t.Errorf("New(%+v) = %v, want an error about %q", o, err, field)
		}
	}
}

// A login that a shutdown interrupts would be logged as a fatal error.
func TestCheckLoginWaitsWhileSuspended(t *testing.T) {
	c := newClient(t, proc.Options{DataDir: t.TempDir(), Port: "5432", Superuser: "su"}, 0)
	attempted := false
	c.local.hosts = func() []string {
		attempted = true
		return []string{"localhost"}
	}

	resume := c.Suspend()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := c.CheckLogin(ctx); attempted || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("CheckLogin while suspended = %v, attempted = %t; want a timeout without an attempt", err, attempted)
	}

	resume()
	if err := c.CheckLogin(t.Context()); !attempted {
		t.Errorf("CheckLogin after resume = %v without an attempt to connect", err)
	}
}

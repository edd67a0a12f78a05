package datadir

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/testutil"
)

func TestSetAsideNeverReplacesOlderData(t *testing.T) {
	ctx := t.Context()
	d := newDir(t, testutil.Options(t))
	setAside := func(note, want string) {
		t.Helper()
		name, err := d.SetAside(ctx, note)
		testutil.Must(t, err)
		if name != want || exists(d.Path()) {
			t.Errorf("SetAside = %q, want %q; the data directory is there: %t", name, want, exists(d.Path()))
		}
	}
	setAside("nothing there", "")
	testutil.Must(t, os.MkdirAll(d.Path(), 0o700))
	setAside("empty", "")

	// Data that lacks a part may be all that is left.
	testutil.DataDir(t, d.Path(), 1)
	setAside("first", "postgres.aside")
	testutil.Must(t, os.MkdirAll(filepath.Join(d.Path(), "base"), 0o700))
	setAside("damaged", "postgres.aside.2")
	testutil.DataDir(t, d.Path(), 1)
	setAside("third", "postgres.aside.3")
	testutil.Must(t, d.DropAside(ctx, "postgres.aside.2"))
	testutil.Must(t, d.DropAside(ctx, "postgres.aside.2"))
	testutil.DataDir(t, d.Path(), 1)
	setAside("fourth", "postgres.aside.4")

	// The remains of an interrupted initdb or restore are removed, but data that an operator has put
	// in their place is kept.
	testutil.Must(t, d.layout.markIncomplete())
	testutil.Must(t, os.WriteFile(filepath.Join(d.Path(), "PG_VERSION"), nil, 0o600))
	setAside("half", "")
	testutil.Must(t, d.layout.markIncomplete())
	testutil.Must(t, os.Rename(d.Path(), d.layout.sibling("half")))
	testutil.Must(t, os.Rename(d.layout.sibling("postgres.aside.3"), d.Path()))
	setAside("back", "postgres.aside.5")
	testutil.Must(t, os.Remove(d.layout.sibling("half")))

	asides, err := d.Asides(ctx)
	testutil.Must(t, err)
	want := []postgresql.Aside{
		{Name: "postgres.aside", Note: "first"},
		{Name: "postgres.aside.4", Note: "fourth"},
		{Name: "postgres.aside.5", Note: "back"},
	}
	if !slices.Equal(asides, want) {
		t.Errorf("Asides = %v, want %v", asides, want)
	}
	for _, a := range asides {
		testutil.Must(t, d.DropAside(ctx, a.Name))
	}
	if err := d.DropAside(ctx, "postgres"); err == nil {
		t.Error("DropAside accepts any name")
	}
	testutil.Must(t, d.layout.markComplete())
	if left, _ := filepath.Glob(d.Path() + "*"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestInterruptedRemovalOfOldDataIsContinued(t *testing.T) {
	d := newDir(t, testutil.Options(t))
	testutil.DataDir(t, d.Path(), 1)
	name, err := d.SetAside(t.Context(), "redundant")
	testutil.Must(t, err)
	testutil.Must(t, os.Rename(d.layout.sibling(name), d.layout.sibling(name+removedSuffix)))
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := d.DropAside(canceled, name+removedSuffix); err == nil {
		t.Fatal("a canceled removal has succeeded")
	}

	testutil.DataDir(t, d.Path(), 1) // it gets the same name
	_, err = d.SetAside(t.Context(), "unique")
	testutil.Must(t, err)
	asides, err := d.Asides(t.Context())
	if err != nil || len(asides) != 2 || !asides[0].PartlyRemoved || asides[1].PartlyRemoved {
		t.Fatalf("Asides = %v, %v, want a partly removed and a complete directory", asides, err)
	}
	testutil.Must(t, d.DropAside(t.Context(), asides[0].Name))
	if left, _ := filepath.Glob(d.Path() + "*"); !slices.Equal(left, []string{d.layout.sibling(name)}) {
		t.Errorf("left behind: %v, want only %s", left, name)
	}
}

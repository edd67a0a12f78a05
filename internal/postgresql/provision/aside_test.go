package provision

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/testutil"
)

func TestSetAsideNeverReplacesOlderData(t *testing.T) {
	ctx := t.Context()
	p := newProvisioner(t, testutil.Options(t))
	setAside := func(note, want string) {
		t.Helper()
		name, err := p.SetAside(ctx, note)
		testutil.Must(t, err)
		if name != want || fileutil.Exists(p.dir.Path()) {
			t.Errorf("SetAside = %q, want %q; the data directory is there: %t", name, want, fileutil.Exists(p.dir.Path()))
		}
	}
	setAside("nothing there", "")
	testutil.Must(t, os.MkdirAll(p.dir.Path(), 0o700))
	setAside("empty", "")

	// Data that lacks a part may be all that is left.
	testutil.DataDir(t, p.dir.Path(), 1)
	setAside("first", "postgres.aside")
	testutil.Must(t, os.MkdirAll(filepath.Join(p.dir.Path(), "base"), 0o700))
	setAside("damaged", "postgres.aside.2")
	testutil.DataDir(t, p.dir.Path(), 1)
	setAside("third", "postgres.aside.3")
	testutil.Must(t, p.DropAside(ctx, "postgres.aside.2"))
	testutil.Must(t, p.DropAside(ctx, "postgres.aside.2"))
	testutil.DataDir(t, p.dir.Path(), 1)
	setAside("fourth", "postgres.aside.4")

	// The remains of an interrupted initdb or restore are removed, but data that an operator has put
	// in their place is kept.
	testutil.Must(t, p.layout.MarkIncomplete())
	testutil.Must(t, os.WriteFile(filepath.Join(p.dir.Path(), "PG_VERSION"), nil, 0o600))
	setAside("half", "")
	testutil.Must(t, p.layout.MarkIncomplete())
	testutil.Must(t, os.Rename(p.dir.Path(), p.layout.Sibling("half")))
	testutil.Must(t, os.Rename(p.layout.Sibling("postgres.aside.3"), p.dir.Path()))
	setAside("back", "postgres.aside.5")
	testutil.Must(t, os.Remove(p.layout.Sibling("half")))

	asides, err := p.Asides(ctx)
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
		testutil.Must(t, p.DropAside(ctx, a.Name))
	}
	if err := p.DropAside(ctx, "postgres"); err == nil {
		t.Error("DropAside accepts any name")
	}
	testutil.Must(t, p.layout.MarkComplete())
	if left, _ := filepath.Glob(p.dir.Path() + "*"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestInterruptedRemovalOfOldDataIsContinued(t *testing.T) {
	p := newProvisioner(t, testutil.Options(t))
	testutil.DataDir(t, p.dir.Path(), 1)
	name, err := p.SetAside(t.Context(), "redundant")
	testutil.Must(t, err)
	testutil.Must(t, os.Rename(p.layout.Sibling(name), p.layout.Sibling(name+layout.RemovedSuffix)))
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := p.DropAside(canceled, name+layout.RemovedSuffix); err == nil {
		t.Fatal("a canceled removal has succeeded")
	}

	testutil.DataDir(t, p.dir.Path(), 1) // it gets the same name
	_, err = p.SetAside(t.Context(), "unique")
	testutil.Must(t, err)
	asides, err := p.Asides(t.Context())
	if err != nil || len(asides) != 2 || !asides[0].PartlyRemoved || asides[1].PartlyRemoved {
		t.Fatalf("Asides = %v, %v, want a partly removed and a complete directory", asides, err)
	}
	testutil.Must(t, p.DropAside(t.Context(), asides[0].Name))
	if left, _ := filepath.Glob(p.dir.Path() + "*"); !slices.Equal(left, []string{p.layout.Sibling(name)}) {
		t.Errorf("left behind: %v, want only %s", left, name)
	}
}

// protocol.md K49. pg_rewind has removed the file, and the keeper has died before it could recreate it.
func TestDataThatIsSetAsideHasItsSynchronousStandbys(t *testing.T) {
	p := newProvisioner(t, testutil.Options(t))
	testutil.DataDir(t, p.dir.Path(), 1)
	mainFile := conf.MainFile(conf.Config{Parameters: map[string]string{conf.SyncStandbyNames: "a"}})
	testutil.Must(t, fileutil.WriteFile(p.layout.Path(layout.MainConf), mainFile))

	name, err := p.SetAside(t.Context(), "")
	testutil.Must(t, err)
	got, err := fileutil.ReadOptional(filepath.Join(p.layout.Sibling(name), layout.InstanceConf))
	if want := "synchronous_standby_names = 'a'\n"; got != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

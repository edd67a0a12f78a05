package datadir

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/testutil"
)

func TestBaseBackupGetsItsOwnExternalDirectories(t *testing.T) {
	ctx, disk := t.Context(), t.TempDir()
	d := newDir(t, testutil.Options(t))
	d.external.walParent = filepath.Join(disk, "wal")
	full, empty := filepath.Join(disk, "full"), filepath.Join(disk, "a=b")
	for _, dir := range []string{
		d.external.walParent, filepath.Join(full, "PG_15_1"), filepath.Join(full, "stolon_1"), empty,
	} {
		testutil.Must(t, os.MkdirAll(dir, 0o700))
	}
	args, err := d.external.prepareBackup(ctx, []string{filepath.Join(full, "stolon_1"), empty})
	testutil.Must(t, err)
	want := []string{
		"--waldir", filepath.Join(d.external.walParent, "stolon_1"), "--tablespace-mapping",
		filepath.Join(full, "stolon_1") + "=" + filepath.Join(full, "stolon_2"),
	}
	if !slices.Equal(args, want) {
		t.Errorf("prepareBackup = %q, want %q", args, want)
	}

	// The remains of an interrupted base backup are removed; other files are kept.
	for _, dir := range []string{
		"wal/stolon_1/archive_status", "full/stolon_2/PG_15_1/5", "a=b/PG_15_1", "a=b/PG_14_1", "a=b/PG_150_1",
	} {
		testutil.Must(t, os.MkdirAll(filepath.Join(disk, dir), 0o700))
	}
	testutil.Must(t, os.WriteFile(filepath.Join(empty, "theirs"), nil, 0o600))
	testutil.Must(t, d.external.removeListed(ctx))
	for name, want := range map[string]bool{
		"wal/stolon_1": false, "full/stolon_2": false, "a=b/PG_15_1": false, "a=b/PG_14_1": true, "a=b/PG_150_1": true,
		"a=b/theirs": true, "full/stolon_1": true, "full/PG_15_1": true,
	} {
		if got := exists(filepath.Join(disk, name)); got != want {
			t.Errorf("%s exists: %t, want %t", name, got, want)
		}
	}
	if exists(d.layout.externalList()) {
		t.Error("the list is still there")
	}
}

// A user's directories may have names that begin like ours.
func TestUserTablespacesAreNotTreatedAsManaged(t *testing.T) {
	ctx, disk := t.Context(), t.TempDir()
	d := newDir(t, testutil.Options(t))
	at := func(names ...string) (out []string) {
		for _, n := range names {
			out = append(out, filepath.Join(disk, n))
		}
		return out
	}
	// On another machine, where nothing is there yet, and on one where all are.
	for _, there := range []bool{false, true} {
		from := postgresql.Source{Tablespaces: at("stolon_ts", "stolon_", "stolon_a1", "x/stolon_7", "x/stolon_8")}
		if there {
			for _, dir := range from.Tablespaces {
				testutil.Must(t, os.MkdirAll(filepath.Join(dir, "PG_15_1"), 0o700))
			}
		}
		_, err := d.external.prepareBackup(ctx, from.Tablespaces)
		testutil.Must(t, err)
		list, err := os.ReadFile(d.layout.externalList())
		testutil.Must(t, err)
		want := at("stolon_ts", "stolon_", "stolon_a1", "x/stolon_1", "x/stolon_2")
		if there {
			want = at("stolon_ts/stolon_1", "stolon_/stolon_1", "stolon_a1/stolon_1", "x/stolon_1", "x/stolon_2")
		}
		if got := strings.Split(string(list), "\n"); !slices.Equal(got, want) {
			t.Errorf("there: %t: the backup has them at %q, want %q", there, got, want)
		}
		testutil.Must(t, d.external.removeListed(ctx))
	}

	theirs := filepath.Join(disk, "stolon_ts")
	testutil.Must(t, os.MkdirAll(filepath.Join(d.layout.sibling("postgres.aside"), "pg_tblspc"), 0o700))
	testutil.Must(t, os.RemoveAll(theirs))
	testutil.Must(t, os.MkdirAll(filepath.Join(theirs, "PG_15_1"), 0o700)) // the data is older
	testutil.Must(t, os.WriteFile(filepath.Join(theirs, "theirs"), nil, 0o600))
	testutil.Must(t, os.Symlink(theirs, filepath.Join(d.layout.sibling("postgres.aside"), "pg_tblspc", "1")))
	testutil.Must(t, d.DropAside(ctx, "postgres.aside"))
	if !exists(filepath.Join(theirs, "theirs")) || exists(filepath.Join(theirs, "PG_15_1")) {
		t.Error("want only PostgreSQL's subdirectory removed")
	}
}

func TestDropAsideRemovesExternalDirectories(t *testing.T) {
	ctx, disk := t.Context(), t.TempDir()
	d := newDir(t, testutil.Options(t))
	d.external.walParent = filepath.Join(disk, "wal")
	link := func(dir, name, target string) {
		t.Helper()
		testutil.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		testutil.Must(t, os.MkdirAll(filepath.Join(disk, target), 0o700))
		testutil.Must(t, os.Symlink(filepath.Join(disk, target), filepath.Join(dir, name)))
	}
	const old, older = "postgres.aside.2", "postgres.aside"
	link(d.layout.sibling(old), "pg_wal", "wal/stolon_1")
	link(d.layout.sibling(old), "pg_tblspc/1", "own")
	link(d.layout.sibling(old), "pg_tblspc/3", "kept/stolon_1")
	link(d.layout.sibling(older), "pg_tblspc/3", "kept/stolon_1")
	testutil.Must(t, os.MkdirAll(filepath.Join(disk, "own/PG_15_1"), 0o700))
	testutil.Must(t, os.MkdirAll(filepath.Join(disk, "own/stolon_1"), 0o700))
	link(d.layout.sibling(old), "pg_tblspc/2", "both/stolon_1")
	link(d.Path(), "pg_tblspc/2", "both/stolon_1")
	testutil.Must(t, d.DropAside(ctx, old))
	link(d.layout.sibling(old), "pg_wal", "admins")
	testutil.Must(t, d.DropAside(ctx, old))
	for name, want := range map[string]bool{
		"wal/stolon_1": false, "own/PG_15_1": false, "own/stolon_1": true, "both/stolon_1": true, "kept/stolon_1": true,
		"admins": true,
	} {
		if got := exists(filepath.Join(disk, name)); got != want {
			t.Errorf("%s exists: %t, want %t", name, got, want)
		}
	}
}

// A failing disk may make the links to the tablespaces unreadable.
func TestExternalDirectoryIsKeptIfLinksAreUnreadable(t *testing.T) {
	ctx, disk := t.Context(), t.TempDir()
	d := newDir(t, testutil.Options(t))
	space := filepath.Join(disk, "stolon_1")
	testutil.Must(t, os.Mkdir(space, 0o700))
	testutil.Must(t, os.MkdirAll(d.Path(), 0o700))
	// the keeper was killed before it removed the list
	testutil.Must(t, os.WriteFile(d.layout.externalList(), []byte(space), 0o600))
	unreadable := filepath.Join(d.Path(), "pg_tblspc")
	testutil.Must(t, os.Symlink(unreadable, unreadable))
	if err := d.external.removeListed(ctx); err != nil || !exists(space) {
		t.Errorf("removeListed = %v; the tablespace exists: %t", err, exists(space))
	}
}

// A backup may have links to the directories of another server, or to its own.
func TestFailedRestoreRemovesOnlyWhatItCreated(t *testing.T) {
	ctx, disk := t.Context(), t.TempDir()
	d := newDir(t, testutil.Options(t))
	d.external.walParent = filepath.Join(disk, "wal")
	for _, dir := range []string{
		"backup/PG_15_1", "stolon_1/PG_15_1", "wal/stolon_1/archive_status", "restored/lost+found",
	} {
		testutil.Must(t, os.MkdirAll(filepath.Join(disk, dir), 0o700))
	}
	awaitNextTick(t, filepath.Join(disk, "restored/lost+found"))
	err := d.Restore(ctx, "mkdir %d/pg_tblspc "+disk+"/restored/PG_15_1 && ln -s "+disk+"/wal/stolon_1 %d/pg_wal && "+
		"ln -s "+disk+"/backup %d/pg_tblspc/1 && ln -s "+disk+"/stolon_1 %d/pg_tblspc/2 && ln -s "+disk+"/restored "+
		"%d/pg_tblspc/3; exit 1", nil)
	if err == nil {
		t.Error("Restore succeeds")
	}
	// Or an operator copied such data there, and it was replaced.
	for name, to := range map[string]string{"pg_wal": "wal/stolon_1", "pg_tblspc/1": "backup", "pg_tblspc/2": "stolon_1"} {
		link := filepath.Join(d.layout.sibling("postgres.aside"), name)
		testutil.Must(t, os.MkdirAll(filepath.Dir(link), 0o700))
		testutil.Must(t, os.Symlink(filepath.Join(disk, to), link))
	}
	testutil.Must(t, d.DropAside(ctx, "postgres.aside"))
	for name, want := range map[string]bool{
		"backup/PG_15_1": true, "stolon_1/PG_15_1": true, "wal/stolon_1/archive_status": true, "restored/lost+found": true,
		"restored/PG_15_1": false,
	} {
		if got := exists(filepath.Join(disk, name)); got != want {
			t.Errorf("%s exists: %t, want %t", name, got, want)
		}
	}
}

// Data that is a copy may have the links of its original, which runs here.
func TestTablespacesOfAnotherServerAreProtected(t *testing.T) {
	disk := t.TempDir()
	for name, tt := range map[string]struct {
		link, mapped string
		rejected     bool
	}{
		"same link":                       {link: "space", rejected: true},
		"same location in tablespace_map": {mapped: "16384 " + disk + "/space\n", rejected: true},
		"other location":                  {link: "other", mapped: "16384 " + disk + "/other\n"},
		"none":                            {},
	} {
		t.Run(name, func(t *testing.T) {
			d, other := newDir(t, testutil.Options(t)), testutil.Options(t)
			for _, dir := range []string{"space", "other"} {
				testutil.Must(t, os.MkdirAll(filepath.Join(disk, dir), 0o700))
			}
			testutil.DataDir(t, d.Path(), 1)
			testutil.DataDir(t, other.DataDir, 1)
			testutil.Must(t, os.Symlink(filepath.Join(disk, "space"), filepath.Join(other.DataDir, "pg_tblspc", "16384")))
			if tt.link != "" {
				testutil.Must(t, os.Symlink(filepath.Join(disk, tt.link), filepath.Join(d.Path(), "pg_tblspc", "16384")))
			}
			if tt.mapped != "" {
				testutil.Must(t, os.WriteFile(filepath.Join(d.Path(), "tablespace_map"), []byte(tt.mapped), 0o600))
			}
			testutil.RunServer(t, other.DataDir, "postgres", "60")
			err := d.external.checkNotShared()
			if (err != nil) != tt.rejected || (err != nil && !strings.Contains(err.Error(), other.DataDir)) {
				t.Errorf("checkNotShared = %v, want an error: %t", err, tt.rejected)
			}
			// Nor is it removed with data that has such a link.
			testutil.Must(t, os.RemoveAll(filepath.Join(disk, "space/PG_15_1")))
			testutil.Must(t, os.Mkdir(filepath.Join(disk, "space/PG_15_1"), 0o700)) // the data is older
			testutil.Must(t, os.Rename(d.Path(), d.layout.sibling("postgres.aside")))
			testutil.Must(t, d.DropAside(t.Context(), "postgres.aside"))
			if !exists(filepath.Join(disk, "space/PG_15_1")) {
				t.Error("the other server's tablespace is gone")
			}
		})
	}
}

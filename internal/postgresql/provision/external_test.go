package provision

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/testutil"
)

func TestBaseBackupGetsItsOwnExternalDirectories(t *testing.T) {
	ctx, disk := t.Context(), t.TempDir()
	o := testutil.Options(t)
	o.WALDir = filepath.Join(disk, "wal")
	p := newProvisioner(t, o)
	full, empty := filepath.Join(disk, "full"), filepath.Join(disk, "a=b")
	for _, dir := range []string{
		o.WALDir, filepath.Join(full, "PG_15_1"), filepath.Join(full, "stolon_1"), empty,
	} {
		testutil.Must(t, os.MkdirAll(dir, 0o700))
	}
	args, err := p.external.PrepareBackup(ctx, []string{filepath.Join(full, "stolon_1"), empty})
	testutil.Must(t, err)
	want := []string{
		"--waldir", filepath.Join(o.WALDir, "stolon_1"), "--tablespace-mapping",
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
	testutil.Must(t, p.external.RemoveInterrupted(ctx))
	for name, want := range map[string]bool{
		"wal/stolon_1": false, "full/stolon_2": false, "a=b/PG_15_1": false, "a=b/PG_14_1": true, "a=b/PG_150_1": true,
		"a=b/theirs": true, "full/stolon_1": true, "full/PG_15_1": true,
	} {
		if got := fileutil.Exists(filepath.Join(disk, name)); got != want {
			t.Errorf("%s exists: %t, want %t", name, got, want)
		}
	}
	if fileutil.Exists(p.layout.ExternalList()) {
		t.Error("the list is still there")
	}
}

// A user's directories may have names that begin like ours.
func TestUserTablespacesAreNotTreatedAsManaged(t *testing.T) {
	ctx, disk := t.Context(), t.TempDir()
	p := newProvisioner(t, testutil.Options(t))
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
		_, err := p.external.PrepareBackup(ctx, from.Tablespaces)
		testutil.Must(t, err)
		list, err := os.ReadFile(p.layout.ExternalList())
		testutil.Must(t, err)
		want := at("stolon_ts", "stolon_", "stolon_a1", "x/stolon_1", "x/stolon_2")
		if there {
			want = at("stolon_ts/stolon_1", "stolon_/stolon_1", "stolon_a1/stolon_1", "x/stolon_1", "x/stolon_2")
		}
		if got := strings.Split(string(list), "\n"); !slices.Equal(got, want) {
			t.Errorf("there: %t: the backup has them at %q, want %q", there, got, want)
		}
		testutil.Must(t, p.external.RemoveInterrupted(ctx))
	}

	theirs := filepath.Join(disk, "stolon_ts")
	testutil.Must(t, os.MkdirAll(filepath.Join(p.layout.Sibling("postgres.aside"), "pg_tblspc"), 0o700))
	testutil.Must(t, os.RemoveAll(theirs))
	testutil.Must(t, os.MkdirAll(filepath.Join(theirs, "PG_15_1"), 0o700)) // the data is older
	testutil.Must(t, os.WriteFile(filepath.Join(theirs, "theirs"), nil, 0o600))
	testutil.Must(t, os.Symlink(theirs, filepath.Join(p.layout.Sibling("postgres.aside"), "pg_tblspc", "1")))
	testutil.Must(t, p.DropAside(ctx, "postgres.aside"))
	if !fileutil.Exists(filepath.Join(theirs, "theirs")) || fileutil.Exists(filepath.Join(theirs, "PG_15_1")) {
		t.Error("want only PostgreSQL's subdirectory removed")
	}
}

func TestDropAsideRemovesExternalDirectories(t *testing.T) {
	ctx, disk := t.Context(), t.TempDir()
	o := testutil.Options(t)
	o.WALDir = filepath.Join(disk, "wal")
	p := newProvisioner(t, o)
	link := func(dir, name, target string) {
		t.Helper()
		testutil.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		testutil.Must(t, os.MkdirAll(filepath.Join(disk, target), 0o700))
		testutil.Must(t, os.Symlink(filepath.Join(disk, target), filepath.Join(dir, name)))
	}
	const old, older = "postgres.aside.2", "postgres.aside"
	link(p.layout.Sibling(old), "pg_wal", "wal/stolon_1")
	link(p.layout.Sibling(old), "pg_tblspc/1", "own")
	link(p.layout.Sibling(old), "pg_tblspc/3", "kept/stolon_1")
	link(p.layout.Sibling(older), "pg_tblspc/3", "kept/stolon_1")
	testutil.Must(t, os.MkdirAll(filepath.Join(disk, "own/PG_15_1"), 0o700))
	testutil.Must(t, os.MkdirAll(filepath.Join(disk, "own/stolon_1"), 0o700))
	link(p.layout.Sibling(old), "pg_tblspc/2", "both/stolon_1")
	link(p.dir.Path(), "pg_tblspc/2", "both/stolon_1")
	testutil.Must(t, p.DropAside(ctx, old))
	link(p.layout.Sibling(old), "pg_wal", "admins")
	testutil.Must(t, p.DropAside(ctx, old))
	for name, want := range map[string]bool{
		"wal/stolon_1": false, "own/PG_15_1": false, "own/stolon_1": true, "both/stolon_1": true, "kept/stolon_1": true,
		"admins": true,
	} {
		if got := fileutil.Exists(filepath.Join(disk, name)); got != want {
			t.Errorf("%s exists: %t, want %t", name, got, want)
		}
	}
}

// A failing disk may make the links to the tablespaces unreadable.
func TestExternalDirectoryIsKeptIfLinksAreUnreadable(t *testing.T) {
	ctx, disk := t.Context(), t.TempDir()
	p := newProvisioner(t, testutil.Options(t))
	space := filepath.Join(disk, "stolon_1")
	testutil.Must(t, os.Mkdir(space, 0o700))
	testutil.Must(t, os.MkdirAll(p.dir.Path(), 0o700))
	// the keeper was killed before it removed the list
	testutil.Must(t, os.WriteFile(p.layout.ExternalList(), []byte(space), 0o600))
	unreadable := filepath.Join(p.dir.Path(), "pg_tblspc")
	testutil.Must(t, os.Symlink(unreadable, unreadable))
	if err := p.external.RemoveInterrupted(ctx); err != nil || !fileutil.Exists(space) {
		t.Errorf("removeListed = %v; the tablespace exists: %t", err, fileutil.Exists(space))
	}
}

// A backup may have links to the directories of another server, or to its own.
func TestFailedRestoreRemovesOnlyWhatItCreated(t *testing.T) {
	ctx, disk := t.Context(), t.TempDir()
	o := testutil.Options(t)
	o.WALDir = filepath.Join(disk, "wal")
	p := newProvisioner(t, o)
	for _, dir := range []string{
		"backup/PG_15_1", "stolon_1/PG_15_1", "wal/stolon_1/archive_status", "restored/lost+found",
	} {
		testutil.Must(t, os.MkdirAll(filepath.Join(disk, dir), 0o700))
	}
	awaitNextTick(t, filepath.Join(disk, "restored/lost+found"))
	err := p.RestoreBackup(ctx, "mkdir %d/pg_tblspc "+disk+"/restored/PG_15_1 && "+
		"ln -s "+disk+"/wal/stolon_1 %d/pg_wal && "+
		"ln -s "+disk+"/backup %d/pg_tblspc/1 && ln -s "+disk+"/stolon_1 %d/pg_tblspc/2 && ln -s "+disk+"/restored "+
		"%d/pg_tblspc/3; exit 1", nil)
	if err == nil {
		t.Error("RestoreBackup succeeds")
	}
	// Or an operator copied such data there, and it was replaced.
	for name, to := range map[string]string{"pg_wal": "wal/stolon_1", "pg_tblspc/1": "backup", "pg_tblspc/2": "stolon_1"} {
		link := filepath.Join(p.layout.Sibling("postgres.aside"), name)
		testutil.Must(t, os.MkdirAll(filepath.Dir(link), 0o700))
		testutil.Must(t, os.Symlink(filepath.Join(disk, to), link))
	}
	testutil.Must(t, p.DropAside(ctx, "postgres.aside"))
	for name, want := range map[string]bool{
		"backup/PG_15_1": true, "stolon_1/PG_15_1": true, "wal/stolon_1/archive_status": true, "restored/lost+found": true,
		"restored/PG_15_1": false,
	} {
		if got := fileutil.Exists(filepath.Join(disk, name)); got != want {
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
			p, other := newProvisioner(t, testutil.Options(t)), testutil.Options(t)
			for _, dir := range []string{"space", "other"} {
				testutil.Must(t, os.MkdirAll(filepath.Join(disk, dir), 0o700))
			}
			testutil.DataDir(t, p.dir.Path(), 1)
			testutil.DataDir(t, other.DataDir, 1)
			testutil.Must(t, os.Symlink(filepath.Join(disk, "space"), filepath.Join(other.DataDir, "pg_tblspc", "16384")))
			if tt.link != "" {
				testutil.Must(t, os.Symlink(filepath.Join(disk, tt.link), filepath.Join(p.dir.Path(), "pg_tblspc", "16384")))
			}
			if tt.mapped != "" {
				testutil.Must(t, os.WriteFile(filepath.Join(p.dir.Path(), "tablespace_map"), []byte(tt.mapped), 0o600))
			}
			testutil.RunServer(t, other.DataDir, "postgres", "60")
			err := p.external.CheckNotShared()
			if (err != nil) != tt.rejected || (err != nil && !strings.Contains(err.Error(), other.DataDir)) {
				t.Errorf("checkNotShared = %v, want an error: %t", err, tt.rejected)
			}
			// Nor is it removed with data that has such a link.
			testutil.Must(t, os.RemoveAll(filepath.Join(disk, "space/PG_15_1")))
			testutil.Must(t, os.Mkdir(filepath.Join(disk, "space/PG_15_1"), 0o700)) // the data is older
			testutil.Must(t, os.Rename(p.dir.Path(), p.layout.Sibling("postgres.aside")))
			testutil.Must(t, p.DropAside(t.Context(), "postgres.aside"))
			if !fileutil.Exists(filepath.Join(disk, "space/PG_15_1")) {
				t.Error("the other server's tablespace is gone")
			}
		})
	}
}

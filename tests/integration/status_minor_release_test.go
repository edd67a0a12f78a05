//go:build integration

package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
)

// An installation is a directory with PostgreSQL's programs, whose server a test can replace.
type installation struct {
	t   *testing.T
	bin string
}

// newInstallation returns an installation that links to all files of the tested one. PostgreSQL finds its libraries
// and shared files relative to the server program, so the directories above that are reproduced too.
func newInstallation(t *testing.T) installation {
	t.Helper()
	original, mirror := "/", harness.ShortTempDir(t)
	for name := range strings.SplitSeq(strings.TrimPrefix(harness.PGBin(), "/")+"/", "/") {
		entries, err := os.ReadDir(original)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.MkdirAll(mirror, 0o755); err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if e.Name() == name {
				continue
			}
			if err := os.Symlink(filepath.Join(original, e.Name()), filepath.Join(mirror, e.Name())); err != nil {
				t.Fatal(err)
			}
		}
		original, mirror = filepath.Join(original, name), filepath.Join(mirror, name)
	}
	return installation{t, mirror}
}

// install replaces the server, as a package manager does, by one that has another version number of the same length.
func (i installation) install(tested, version string) {
	i.t.Helper()
	program, err := os.ReadFile(filepath.Join(harness.PGBin(), "postgres"))
	if err != nil {
		i.t.Fatal(err)
	}
	path := filepath.Join(i.bin, "postgres")
	program = bytes.ReplaceAll(program, []byte(tested+" ("), []byte(version+" ("))
	if err := os.WriteFile(path+".new", program, 0o755); err != nil {
		i.t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		i.t.Fatal(err)
	}
}

func TestStatusShowsTheMinorReleaseThatRuns(t *testing.T) {
	t.Parallel()
	files := newInstallation(t)
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Keeper: func(k *harness.Keeper) {
		k.Flags = []string{"--pg-bin-path=" + files.bin}
	}})
	master, standbys := c.Roles()
	standby := standbys[0]
	running := func(k *harness.Keeper) string { return strings.Fields(k.SQL().Query("show server_version"))[0] }
	awaitShown := func(k *harness.Keeper, want string) {
		t.Helper()
		if got := running(k); got != want {
			t.Fatalf("%s runs %s, want %s", k.UID, got, want)
		}
		harness.Await(t, waitTimeout, "status shows "+want+" for "+k.UID, func() (string, bool) {
			out, _, _ := c.RunCtl("", "status", "--format", "json-v2")
			type keeper struct{ UID, PostgreSQL string }
			var report struct{ Keepers []keeper }
			err := json.Unmarshal([]byte(out), &report)
			return fmt.Sprint(report, err), slices.Contains(report.Keepers, keeper{k.UID, want})
		})
	}

	old := running(master)
	if !strings.Contains(old, ".") {
		// Job all runs this.
		t.Skipf("the prerelease %s has no minor version", old)
	}
	updated := old[:len(old)-1] + "9"
	if updated == old {
		updated = old[:len(old)-1] + "8"
	}
	files.install(old, updated)

	// Only PostgreSQL restarts.
	c.Ctl("restart", standby.UID)
	awaitShown(standby, updated)

	// Only the keeper restarts.
	master.Kill()
	master.Start()
	note, _ := c.AwaitProblem(waitTimeout, "status", "Keeper "+master.UID+" runs PostgreSQL "+old+", but "+updated)
	awaitShown(master, old)
	c.AwaitHealthy(waitTimeout, 2)

	c.Paste(2*waitTimeout, c.AwaitRemedy(waitTimeout, "status", "stolonctl restart "+master.UID))
	c.AwaitHealthy(waitTimeout, 2)
	awaitShown(master, updated)
	c.AwaitResolved(waitTimeout, "status", note.Code)
}

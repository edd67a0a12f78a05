package provision

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
)

// An operator puts data where a restore has failed, or was interrupted.
func TestOperatorDataIsKeptAfterFailedRestore(t *testing.T) {
	ctx := t.Context()
	p := newProvisioner(t, testutil.Options(t))
	err := p.RestoreBackup(ctx, "mkdir %d/base; exit 1", nil)
	if err == nil || fileutil.Exists(p.layout.IncompleteMarker()) {
		t.Fatalf("RestoreBackup = %v; marked as incomplete: %t", err, fileutil.Exists(p.layout.IncompleteMarker()))
	}
	testutil.DataDir(t, p.dir.Path(), 1)
	if name, err := p.SetAside(ctx, "failed"); name != "postgres.aside" || err != nil {
		t.Errorf("after a failed restore SetAside = %q, %v", name, err)
	}
	testutil.Must(t, p.layout.MarkIncomplete())
	testutil.DataDir(t, p.dir.Path(), 1)
	_, err = p.dir.PrepareStart(ctx, conf.Config{}, true)
	testutil.Must(t, err)
	if name, err := p.SetAside(ctx, "interrupted"); name != "postgres.aside.2" || err != nil {
		t.Errorf("after a start SetAside = %q, %v", name, err)
	}
	// The number of a removed directory's inode is soon that of a new one.
	for n := range 5 {
		testutil.Must(t, p.layout.MarkIncomplete())
		awaitNextTick(t, p.dir.Path())
		testutil.Must(t, os.RemoveAll(p.dir.Path()))
		testutil.DataDir(t, p.dir.Path(), 1)
		if name, err := p.SetAside(ctx, "put there"); name != fmt.Sprintf("postgres.aside.%d", 3+n) || err != nil {
			t.Fatalf("of data that replaced the remains of a restore SetAside = %q, %v", name, err)
		}
	}
}

// An operator restores a backup by hand, as the keeper's own command fails.
func TestRestoreSetsExistingDataAside(t *testing.T) {
	ctx := t.Context()
	p := newProvisioner(t, testutil.Options(t))
	for n := range 2 {
		if err := p.RestoreBackup(ctx, "exit 1", nil); err == nil {
			t.Fatal("RestoreBackup succeeds")
		}
		asides, err := p.Asides(ctx)
		if err != nil || len(asides) != n {
			t.Fatalf("set aside are %v, %v, want %d", asides, err, n)
		}
		testutil.DataDir(t, p.dir.Path(), 1)
	}
}

// Without the file, a keeper that is killed before the first start would take the recovery for finished.
func TestRestoredDataHasRecoverySignal(t *testing.T) {
	p := newProvisioner(t, testutil.Options(t))
	backup := filepath.Join(t.TempDir(), "backup")
	testutil.DataDir(t, backup, 1)
	if err := p.RestoreBackup(t.Context(), "cp -a "+backup+"/. %d", nil); err != nil {
		t.Fatal(err)
	}
	if status, err := p.dir.ReadFiles(); err != nil || !status.RecoverySignal {
		t.Errorf("recovery.signal exists: %t, %v, want true", status.RecoverySignal, err)
	}
}

func TestCanceledRestoreIsCleanedUp(t *testing.T) {
	p := newProvisioner(t, testutil.Options(t))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := p.RestoreBackup(ctx, "echo 1 >%d/file; echo begun; exec sleep 600", func(string) { cancel() })
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("RestoreBackup = %v", err)
	}
	if name, err := p.SetAside(t.Context(), ""); name != "" || err != nil {
		t.Errorf("SetAside = %q, %v", name, err)
	}
	if left, _ := filepath.Glob(p.dir.Path() + "*"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// A restore command may be a pipeline or a script. If the keeper is killed, what it has started
// must not write into the data that the next keeper makes.
func TestTerminateRestoreKillsOrphans(t *testing.T) {
	const variable = "STOLON_TEST_RESTORE_TO"
	if dir := os.Getenv(variable); dir != "" { // this is the keeper
		p := newProvisioner(t, proc.Options{DataDir: dir, Superuser: "su", Port: "5432"})
		t.Fatal(p.RestoreBackup(t.Context(), "sleep 1000 & touch %d/begun; wait", nil))
	}
	dir := filepath.Join(t.TempDir(), "postgres")
	p := newProvisioner(t, proc.Options{DataDir: dir, Superuser: "su", Port: "5432"})
	keeper := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	keeper.Env = append(os.Environ(), variable+"="+dir)
	if err := keeper.Start(); err != nil {
		t.Fatal(err)
	}
	for began := time.Now(); !fileutil.Exists(filepath.Join(dir, "begun")); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > 30*time.Second {
			t.Fatal("the restore command has not begun")
		}
	}
	if err := keeper.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = keeper.Wait()
	if left, err := proc.WithEnv(restoreEnv(dir)).List(); err != nil || len(left) == 0 {
		t.Fatalf("the command's processes are %v, %v, want one that outlives the keeper", left, err)
	}
	if err := p.TerminateRestore(t.Context()); err != nil {
		t.Fatal(err)
	}
	if left, err := proc.WithEnv(restoreEnv(dir)).List(); err != nil || len(left) > 0 {
		t.Errorf("processes %v, %v are left of the restore command", left, err)
	}
}

// PG-3.
func TestRestoreCommandsAreExpanded(t *testing.T) {
	for command, want := range map[string]string{
		"":                        "",
		"%d":                      "/data",
		"%%":                      "%",
		"%%d":                     "%d",
		"%%%d":                    "%/data",
		"%a":                      "%a",
		"100%":                    "100%",
		"tar -C %d -f a%%b %% %x": "tar -C /data -f a%b % %x",
	} {
		if got := expandCommand(command, "/data"); got != want {
			t.Errorf("expand(%q) = %q, want %q", command, got, want)
		}
	}
}

func TestExpandCommandQuotesDataDirectory(t *testing.T) {
	for _, dir := range []string{"/data", "/a b/$(id)", `/it's "here"`, "/back\\slash`id`", "/ümlaut/*"} {
		for _, command := range []string{
			"printf %%s %d", `printf %%s "%d"`, "printf %%s '%d'", `printf %%s \''%d'`, `printf %%s "\"%d"`,
		} {
			out, err := exec.Command("/bin/sh", "-c", expandCommand(command, dir)).Output()
			want := dir
			if strings.Contains(command, `\`) {
				want = command[strings.Index(command, `\`)+1:][:1] + dir
			}
			if err != nil || string(out) != want {
				t.Errorf("%s with %s prints %q, %v", command, dir, out, err)
			}
		}
	}
}

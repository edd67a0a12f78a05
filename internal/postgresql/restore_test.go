package postgresql

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A restore command may be a pipeline or a script. If the keeper is killed, what it has started
// must not write into the data that the next keeper makes.
func TestWhatARestoreCommandHasStartedEndsBeforeTheNextOne(t *testing.T) {
	const variable = "STOLON_TEST_RESTORE_TO"
	if dir := os.Getenv(variable); dir != "" { // this is the keeper
		i, err := New(Options{DataDir: dir, Superuser: "su", Port: "5432"})
		if err != nil {
			t.Fatal(err)
		}
		t.Fatal(i.Restore(t.Context(), "sleep 1000 & touch %d/begun; wait", nil))
	}
	dir := filepath.Join(t.TempDir(), "postgres")
	i, err := New(Options{DataDir: dir, Superuser: "su", Port: "5432"})
	if err != nil {
		t.Fatal(err)
	}
	keeper := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	keeper.Env = append(os.Environ(), variable+"="+dir)
	if err := keeper.Start(); err != nil {
		t.Fatal(err)
	}
	for began := time.Now(); !exists(filepath.Join(dir, "begun")); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > 30*time.Second {
			t.Fatal("the restore command has not begun")
		}
	}
	if err := keeper.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = keeper.Wait()
	if left, err := processes(i.isRestoring); err != nil || len(left) == 0 {
		t.Fatalf("the command's processes are %v, %v, want one that outlives the keeper", left, err)
	}
	if err := i.TerminateRestore(t.Context()); err != nil {
		t.Fatal(err)
	}
	if left, err := processes(i.isRestoring); err != nil || len(left) > 0 {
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

func TestTheDataDirectoryIsOneWordOfARestoreCommand(t *testing.T) {
	for _, dir := range []string{"/data", "/a b/$(id)", `/it's "here"`, "/back\\slash`id`", "/ümlaut/*"} {
		for _, command := range []string{"printf %%s %d", `printf %%s "%d"`, "printf %%s '%d'", `printf %%s \''%d'`, `printf %%s "\"%d"`} {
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

func TestOutputWithoutLineEndsIsBounded(t *testing.T) {
	var told []string
	w := &lineWriter{each: func(line string) { told = append(told, line) }}
	for range 1000 {
		if _, err := w.Write([]byte(strings.Repeat("x", 1000))); err != nil {
			t.Fatal(err)
		}
	}
	_, _ = w.Write([]byte("\nnext\n"))
	if len(w.rest) > longestLine || len(told) != 2 || len(told[0]) > longestLine || told[1] != "next" {
		t.Errorf("%d bytes kept, %d lines told", len(w.rest), len(told))
	}
}

package commitguard

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

func TestPreloadAppendsToTheEnvironment(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, fileName)
	for before, want := range map[string]string{
		"LANG=C":                 "LD_PRELOAD=" + path,
		"LD_PRELOAD=":            "LD_PRELOAD=" + path,
		"LD_PRELOAD=a.so /b/c.o": "LD_PRELOAD=a.so /b/c.o:" + path,
	} {
		server := exec.Command("/bin/postgres")
		server.Env = []string{before}
		if err := preload(server, []byte("library"), dir); err != nil {
			t.Fatal(err)
		}
		if got := server.Environ(); !slices.Contains(got, want) {
			t.Errorf("with %q the environment is %q, want %q", before, got, want)
		}
	}
}

func TestPreloadReplacesOnlyADifferentFile(t *testing.T) {
	dir := t.TempDir()
	store := func(library string) os.FileInfo {
		t.Helper()
		if err := preload(exec.Command("/bin/postgres"), []byte(library), dir); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(filepath.Join(dir, fileName))
		if err != nil {
			t.Fatal(err)
		}
		return info
	}

	first := store("first")
	if !os.SameFile(first, store("first")) {
		t.Error("an identical library was written again")
	}
	// A running server has mapped the old file, so that must not be overwritten.
	if second := store("second"); os.SameFile(first, second) || second.Size() != int64(len("second")) {
		t.Error("a different library has not replaced the file")
	}
}

func TestFailedPreloadLeavesTheCommandUnchanged(t *testing.T) {
	server := exec.Command("/bin/postgres")
	if err := Preload(server, lastMajor+1, t.TempDir()); err == nil {
		t.Error("the guard is loaded into an unknown version")
	}
	if err := preload(server, []byte("library"), filepath.Join(t.TempDir(), "missing dir")); err == nil {
		t.Error("no error for a directory that can't be written")
	}
	if server.Env != nil || server.Dir != "" {
		t.Errorf("the command has the environment %q and the directory %q, want neither", server.Env, server.Dir)
	}
}

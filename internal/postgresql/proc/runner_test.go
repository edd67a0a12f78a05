package proc

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestEnvironmentOmitsSecretsAndOverrides(t *testing.T) {
	t.Setenv("PGHOST", "other")
	t.Setenv("PGDATA", "/other")
	t.Setenv("PGSSLROOTCERT", "/ca")
	t.Setenv("PGBACKREST_REPO1_PATH", "/backup")
	t.Setenv("STKEEPER_STORE_PASSWORD", "topsecret")
	t.Setenv("STOLON_STORE_PASSWORD", "topsecret")
	t.Setenv("STKEEPER_STORE_PASSWORD_FILE", "/password")
	t.Setenv("PG_OOM_ADJUST_FILE", "/proc/self/oom_score_adj")
	users := ServerEnvironment()
	if !slices.Contains(users, "PGHOST=other") || slices.Contains(users, "STOLON_STORE_PASSWORD=topsecret") {
		t.Errorf("users' commands get %v", users)
	}
	env := utilityEnvironment()
	if slices.Contains(env, "PGHOST=other") || slices.Contains(env, "PGDATA=/other") {
		t.Errorf("environment has %v", env)
	}
	if slices.Contains(env, "STKEEPER_STORE_PASSWORD=topsecret") ||
		slices.Contains(env, "STOLON_STORE_PASSWORD=topsecret") {
		t.Error("environment has the keeper's password")
	}
	for _, want := range []string{
		"PGSSLROOTCERT=/ca", "PGBACKREST_REPO1_PATH=/backup", "STKEEPER_STORE_PASSWORD_FILE=/password",
		"PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj",
	} {
		if !slices.Contains(env, want) {
			t.Errorf("environment lacks %s", want)
		}
	}
}

func TestRunPassesSecretInMemory(t *testing.T) {
	binDir := t.TempDir()
	installScript(t, binDir, "p",
		`cat /proc/self/fd/3; cat /proc/self/fd/3; stat -L -c %a:%F /proc/self/fd/3; echo "$0 $@"`)
	var lines []string
	err := NewRunner(binDir).Run(t.Context(), Command{Name: "p", Args: []string{"x"},
		Secret: "s3cret\n", OnLine: func(l string) { lines = append(lines, l) }})
	want := []string{"s3cret", "s3cret", "600:regular file", filepath.Join(binDir, "p") + " x"}
	if err != nil || !slices.Equal(lines, want) {
		t.Errorf("Run = %v, got %q, want %q", err, lines, want)
	}
}

func TestRunErrorHasRedactedOutput(t *testing.T) {
	binDir := t.TempDir()
	installScript(t, binDir, "p",
		`printf 'one\rtwo\n'; echo "STATEMENT:  ALTER USER x PASSWORD 's3cret'"; echo "+ PGPASSWORD=s3cret three" >&2; `+
			`exit 3`)
	err := NewRunner(binDir).Run(t.Context(), Command{Name: "p"})
	if want := "p: exit status 3: one; two; + PGPASSWORD=*** three"; err == nil || err.Error() != want {
		t.Errorf("Run = %v, want %s", err, want)
	}
}

func TestCancelKillsProcessGroup(t *testing.T) {
	binDir := t.TempDir()
	installScript(t, binDir, "p", "sleep 600 & echo $!; wait")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	began := time.Now()
	var child string
	err := NewRunner(binDir).Run(ctx, Command{Name: "p", OnLine: func(l string) { child = l; cancel() }})
	if !errors.Is(err, context.Canceled) || time.Since(began) > 4*time.Second {
		t.Errorf("Run = %v after %v", err, time.Since(began))
	}
	for deadline := time.Now().Add(5 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		stat, err := os.ReadFile("/proc/" + child + "/stat")
		if err != nil || strings.Contains(string(stat), ") Z ") {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("child %s is still alive: %s", child, stat)
		}
	}
}

func TestLongLinesAreTruncated(t *testing.T) {
	var got []string
	w := &LineWriter{OnLine: func(line string) { got = append(got, line) }}
	for range 1000 {
		if _, err := w.Write([]byte(strings.Repeat("x", 1000))); err != nil {
			t.Fatal(err)
		}
	}
	_, _ = w.Write([]byte("\nnext\n"))
	want := []string{strings.Repeat("x", maxLineLength), "next"}
	if len(w.partial) > maxLineLength || !slices.Equal(got, want) {
		t.Errorf("%d bytes kept, %d lines emitted", len(w.partial), len(got))
	}
}

func installScript(t *testing.T, binDir, name, script string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(binDir, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
}

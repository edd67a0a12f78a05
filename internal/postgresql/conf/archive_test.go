package conf

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestOnlyEmptyHistoryFilesAreKeptFromTheArchive(t *testing.T) {
	dir := t.TempDir()
	err := errors.Join(
		os.WriteFile(filepath.Join(dir, "00000002.history"), nil, 0o600),
		os.WriteFile(filepath.Join(dir, "00000003.history"), []byte("1\t0/3000000\t\n"), 0o600),
		os.WriteFile(filepath.Join(dir, "000000030000000000000003"), nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]int{
		"00000002.history": 0, "00000003.history": 7, "00000004.history": 7, "000000030000000000000003": 7,
	} {
		for command, want := range map[string]int{"exit 7 # the user's": want, " ": 0, "# disabled": 0} {
			cmd := exec.Command("/bin/sh", "-c",
				strings.NewReplacer("%f", name, "%p", name).Replace(GuardArchiveCommand(command)))
			cmd.Dir = dir
			if err := cmd.Run(); cmd.ProcessState.ExitCode() != want {
				t.Errorf("%q for %s: got %v, want exit status %d", command, name, err, want)
			}
		}
	}
}

func TestArchiveCommandIsReportedWithoutItsGuard(t *testing.T) {
	file := map[string]string{ArchiveCommand: GuardArchiveCommand(GuardArchiveCommand("store %p"))}
	if got := Reported(file, nil)[ArchiveCommand]; got != "store %p" {
		t.Errorf("got %q, want the user's command", got)
	}
}

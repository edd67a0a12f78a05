//go:build integration

package crashpoints

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"stolon/tests/lib/harness"
)

var (
	sampleSeed = flag.String("seed", "", "run only the sample of trials that this text selects")
	update     = flag.Bool("update", false, "run no trials, and record "+pointsFile+" again")
)

// sharedDirVariable names a directory that the tests can write to, even if they are re-executed as another user.
const sharedDirVariable = "STOLON_TEST_SHARED_DIR"

func TestMain(m *testing.M) {
	harness.SetDefaultParallelism(3)
	if os.Getenv(sharedDirVariable) != "" {
		os.Exit(harness.RunUnprivileged(m.Run))
	}

	code, err := buildAndRun(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, "crashpoints:", err)
		code = 2
	}
	os.Exit(code)
}

func buildAndRun(m *testing.M) (code int, err error) {
	dir, err := os.MkdirTemp("", "stolon-crashpoints-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)

	keeper, err := buildKeeper(dir)
	if err != nil {
		return 0, err
	}
	if err := os.Chmod(dir, os.ModeSticky|0o777); err != nil {
		return 0, err
	}
	os.Setenv("STKEEPER_BIN", keeper)
	os.Setenv(sharedDirVariable, dir)
	os.Setenv("GOMAXPROCS", "1") // idle threads of the many daemons would spin

	if code := harness.RunUnprivileged(m.Run); code != 0 || !*update {
		return code, nil
	}
	recorded, err := os.ReadFile(recordedFile())
	if err != nil {
		return 0, err
	}
	return 0, os.WriteFile(pointsFile, recorded, 0o644)
}

// recordedFile is where the test leaves the new content of pointsFile.
func recordedFile() string { return filepath.Join(os.Getenv(sharedDirVariable), "points.txt") }

// buildKeeper builds stolon-keeper in dir, with an overlay in which it calls intercept.NewKeeper instead of keeper.New.
func buildKeeper(dir string) (program string, err error) {
	original, err := filepath.Abs("../../cmd/stolon-keeper/main.go")
	if err != nil {
		return "", err
	}
	source, err := os.ReadFile(original)
	if err != nil {
		return "", err
	}
	// If only one of these finds its text, the result doesn't compile.
	source = bytes.Replace(source, []byte("import ("), []byte(`import ("stolon/tests/crashpoints/intercept"`), 1)
	source = bytes.Replace(source, []byte("keeper.New("), []byte("intercept.NewKeeper("), 1)

	replacement, overlayFile := filepath.Join(dir, "main.go"), filepath.Join(dir, "overlay.json")
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{original: replacement}})
	err = errors.Join(err, os.WriteFile(replacement, source, 0o600), os.WriteFile(overlayFile, overlay, 0o600))
	if err != nil {
		return "", err
	}

	program = filepath.Join(dir, "stolon-keeper")
	build := exec.Command("go", "build", "-overlay", overlayFile, "-buildvcs=false", "-ldflags=-s -w", "-o", program,
		"stolon/cmd/stolon-keeper")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the keeper: %w\n%s", err, out)
	}
	return program, nil
}

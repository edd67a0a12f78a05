package harness

import (
	"os"
	"os/exec"
	"testing"
)

// RequireProgram skips the test if the program is not on the PATH. In CI it fails the test instead, because nobody
// would notice the skip.
func RequireProgram(t testing.TB, name string) {
	t.Helper()
	_, err := exec.LookPath(name)
	switch {
	case err == nil:
	case os.Getenv("CI") != "":
		t.Fatal(err)
	default:
		// Job all runs this.
		t.Skip(err)
	}
}

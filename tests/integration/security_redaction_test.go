//go:build integration

package integration

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// The log of a keeper has what a restore command printed, because operators need it. What is
// recognised as a secret is removed there, and in a report also what the command itself contains.
func TestLogAndReportHaveNoSecrets(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1})
	k := c.Keepers[0]
	c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(harness.Spec{"initMode": "pitr", "pitrConfig": harness.Spec{
		"dataRestoreCommand": `PGPASSWORD=planted-$((1+1)); set -x; PGPASSWORD=$PGPASSWORD true; ` +
			`: get backup with planted-key; exit 3`,
	}})))
	k.AwaitLog(30*time.Second, 0, "exit status 3: ")
	k.WantLog("get backup with planted-key")
	if strings.Contains(k.Log(), "planted-2") || !strings.Contains(k.Log(), "PGPASSWORD=***") {
		t.Errorf("the keeper's log has the password:\n%s", k.Log())
	}

	archive := filepath.Join(t.TempDir(), "report.tar.gz")
	c.Ctl("report", "-o", archive)
	out, err := exec.Command("tar", "-xzOf", archive).CombinedOutput()
	texts := string(out)
	if err != nil || !strings.Contains(texts, "dataRestoreCommand") {
		t.Fatalf("tar: %v; the report lacks the spec: %s", err, texts)
	}
	if i := strings.Index(texts, "planted"); i >= 0 {
		t.Errorf("the report has a secret: %s", texts[max(0, i-200):min(len(texts), i+100)])
	}
}

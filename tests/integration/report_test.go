//go:build integration

package integration

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/tests/harness"
	"stolon/tests/servers"
)

// The log of a keeper has what a restore command printed, because operators need it. What is
// recognised as a secret is removed there, and in a report also what the command itself contains.
// PostgreSQL's log is in neither.
func TestReportHasLogsWithoutSecrets(t *testing.T) {
	t.Parallel()
	address := fmt.Sprintf("127.0.0.1:%d", servers.Port(t))
	c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1, Keeper: func(k *harness.Keeper) {
		k.Flags = append(k.Flags, "--metrics-listen-address="+address, "--serve-log=true")
	}})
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
	const ofPostgreSQL = "database system is ready to accept"
	k.WantLog(ofPostgreSQL)

	archive := filepath.Join(t.TempDir(), "report.tar.gz")
	c.Ctl("report", "-o", archive)
	unpack := func(args ...string) string {
		out, err := exec.Command("tar", append([]string{"-f", archive}, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("tar %q: %v: %s", args, err, out)
		}
		return string(out)
	}
	names, texts := unpack("-tz"), unpack("-xzO")
	for _, want := range []string{
		"/logs/keeper-" + k.UID + ".txt\n",
		"/logs/sentinel-" + c.Sentinels[0].UID() + ".txt.missing\n",
		"/logs/proxy-" + c.Proxies[0].UID() + ".txt.missing\n",
	} {
		if !strings.Contains(names, want) {
			t.Errorf("the report has the files\n%s, want %s", names, want)
		}
	}
	if want := "\texclusive lock on data dir taken\n"; !strings.Contains(texts, want) {
		t.Errorf("the report has no line %q:\n%s", want, unpack("-xzO", "--wildcards", "*/logs/*"))
	}
	for _, secret := range []string{"planted", ofPostgreSQL} {
		if i := strings.Index(texts, secret); i >= 0 {
			t.Errorf("the report has %q: %s", secret, texts[max(0, i-200):min(len(texts), i+100)])
		}
	}
}

//go:build integration

package integration

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

func TestAuditLogHasTheKeepersChangesButNoSamples(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat(filepath.Join(harness.PGBin(), "../lib/pgaudit.so")); err != nil {
		// Job all runs this.
		t.Skipf("this PostgreSQL has no pgaudit: %v", err)
	}
	parameters := harness.Parameters(map[string]string{
		"shared_preload_libraries": "pgaudit", "pgaudit.log": "all", "log_connections": "on",
	})
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true, "pgParameters": parameters})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()

	// The keepers' test logins measure the time.
	const quietLogins = 3
	harness.Await(t, 2*waitTimeout, "nothing is audited in the idle cluster", func() (string, bool) {
		for _, log := range []string{master.Log(), standbys[0].Log()} {
			sinceLast := log[max(0, strings.LastIndex(log, "AUDIT:")):]
			if strings.Count(sinceLast, "connection authorized:") < quietLogins {
				return sinceLast, false
			}
		}
		return "", true
	})

	// The session that creates the slot has listed the slots before.
	idle := len(master.Log())
	c.Ctl("update", "--patch", `{"additionalMasterReplicationSlots": ["audited"]}`)
	created := regexp.MustCompile(`AUDIT: .*pg_create_physical_replication_slot`)
	harness.Await(t, waitTimeout, "the creation of a slot is audited", func() (string, bool) {
		log := master.Log()[idle:]
		return log, created.MatchString(log)
	})
}

// PostgreSQL logs primary_conninfo whenever a reload changes it.
func TestKeyPassphraseInPrimaryConninfoReachesNoLog(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	c := standbyCluster(t, primary, 1, streaming(primary), nil)
	k := c.Keepers[0]
	conninfo := c.Data().Cluster.Spec.StandbyConfig.StandbySettings.Conninfo() + " application_name=changed " +
		"sslpassword=planted-passphrase"

	// An earlier version may have stored what "stolonctl update" refuses.
	stored := c.Data()
	stored.Cluster.Spec.StandbyConfig.StandbySettings.PrimaryConninfo = conninfo
	encoded, err := json.Marshal(stored)
	must(t, err)
	if _, stderr, code := c.RunCtl(string(encoded), "clusterdata", "write", "--yes"); code != 0 {
		t.Fatal(stderr)
	}
	primary.SQL().AwaitQuery(waitTimeout, "select application_name from pg_stat_replication", "changed")
	k.WantLog(`parameter "primary_conninfo" changed`)
	if k.Logged(0, "planted-passphrase") {
		t.Error("the log has the passphrase")
	}

	wantRefusal(t, c, "service=", "update", "--patch",
		`{"standbyConfig": {"standbySettings": {"primaryConninfo": "`+conninfo+`2"}}}`)
}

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

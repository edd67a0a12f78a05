//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
)

func TestAuditLogHasTheKeepersChangesButNoSamples(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat(filepath.Join(harness.PGBin(), "../lib/pgaudit.so")); err != nil {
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

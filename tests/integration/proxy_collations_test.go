//go:build integration

package integration

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// otherICU returns the variable with which PostgreSQL reports another version of ICU's collations.
func otherICU(t *testing.T) string {
	t.Helper()
	harness.RequireProgram(t, "cc")
	var source strings.Builder
	for major := 60; major < 100; major++ { // ICU's symbols end with its major version
		fmt.Fprintf(&source, "void ucol_getVersion_%d(void *c, char *v) { v[0] = v[1] = v[2] = v[3] = 1; }\n", major)
	}

	library := filepath.Join(t.TempDir(), "icu.so")
	cc := exec.Command("cc", "-shared", "-fPIC", "-o", library, "-x", "c", "-")
	cc.Stdin = strings.NewReader(source.String())
	if out, err := cc.CombinedOutput(); err != nil {
		t.Fatalf("cc: %v: %s", err, out)
	}
	return "LD_PRELOAD=" + library
}

func TestStandbyWithOtherCollationsIsAvoided(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{"synchronousReplication": true})
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	same, other := standbys[0], standbys[1]
	replicas := c.Proxies[0].SQL()
	replicas.Port = strconv.Itoa(servers.Port(t))
	restartWithHTTP(t, c.Proxies[0], "--replica-port="+replicas.Port)

	// It becomes the synchronous standby while there is no other, and still gets no clients of the read-only port.
	same.Stop()
	other.Env = []string{otherICU(t)}
	other.Flags = []string{"--priority=200"}
	other.Restart()
	c.AwaitProblem(waitTimeout, "doctor", "Keeper "+other.UID+" has other collations")
	awaitInSync := func(k *harness.Keeper) {
		t.Helper()
		harness.Await(t, waitTimeout, "only "+k.UID+" is in sync", func() (string, bool) {
			db := c.DB(master)
			return harness.Summary(c.Data()), len(db.Spec.SynchronousStandbys) == 1 && db.KnowsInSync(c.DB(k).UID)
		})
	}
	awaitInSync(other)
	same.Start()
	awaitInSync(same)
	replicas.AwaitQuery(waitTimeout, "select inet_server_port()", same.Port)
	pinSession(t, replicas) // the next clients would get the standby with fewer sessions
	harness.Consistently(t, time.Second, "clients get "+same.UID, func() (string, bool) {
		port := replicas.Query("select inet_server_port()")
		return port, port == same.Port
	})

	c.WantCtl(1, "other collations", "switchover", "--yes", "--to", other.UID)
	awaitInSync(same)
	master.KillBoth()
	c.AwaitMaster(2*waitTimeout, same)
	c.AwaitSynchronous(waitTimeout)
	c.Ctl("switchover", "--yes", "--force", "--to", other.UID)
	c.AwaitMaster(waitTimeout, other)
}

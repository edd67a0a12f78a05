//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// The keeper restarts a killed PostgreSQL in place, without a failover or a lost row. Fast failover is
// off, because on a loaded machine the keeper may refute a suspicion too late.
func TestKilledPostgresIsRestartedInPlace(t *testing.T) {
	t.Parallel()
	for _, sync := range []bool{false, true} {
		t.Run(fmt.Sprintf("synchronous %t", sync), func(t *testing.T) { killedPostgresIsStartedInPlace(t, sync) })
	}
}

func killedPostgresIsStartedInPlace(t *testing.T, sync bool) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": sync, "fastFailover": false, "failInterval": "20s"})})
	if sync {
		c.AwaitSynchronous(waitTimeout)
	}
	master, _ := c.Roles()
	was := c.Data().Cluster.Status.Master
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	at := time.Now()
	master.KillPostgres()
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	gap := w.Gap(at)
	t.Logf("%s without an acknowledgement", gap.Round(time.Millisecond))
	if cd := c.Data(); cd.Cluster.Status.Master != was || cd.Proxy.Spec.MasterDBUID != was {
		t.Errorf("the master was %s, and now: %s", was, harness.Summary(cd))
	}
	output, _, _ := strings.Cut(
		c.AwaitHistory(waitTimeout,
			master.UID+": PostgreSQL started again: it had ended unexpectedly (signal: killed). Clients had no master for "),
		" ",
	)
	// The backends of a killed postmaster may serve their clients a little longer.
	if took, err := time.ParseDuration(
		strings.TrimSuffix(output, "."),
	); err != nil || took <= 0 ||
		took > gap+time.Second {
		t.Errorf("clients waited %s, and the history printed %q", gap, output)
	}
	w.WantAll(t, c.Proxies[0].SQL())
	c.AwaitHealthy(waitTimeout, 2)
}

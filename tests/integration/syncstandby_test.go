//go:build integration

package integration

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/conf"
	"stolon/tests/harness"
)

// PostgreSQL accepts any client with a synchronous standby's application_name as that standby. The
// real standby may lack the commits that such a client confirmed, so it must not be elected.
func TestImpersonatedStandbyIsNotElected(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	standby, leader := standbys[0], c.Leader()
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)

	name := conf.ApplicationName(c.DB(standby).UID)
	client := exec.Command(
		filepath.Join(harness.PGBin(), "pg_receivewal"),
		"--synchronous",
		"-D",
		t.TempDir(),
		"-d",
		fmt.Sprintf("host=127.0.0.1 port=%s user=%s password=%s application_name=%s", master.Port, harness.Replication,
			harness.ReplicationPassword, name),
	)
	if err := client.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Process.Kill(); _ = client.Wait() })

	standby.KillBoth()
	// Commits are lost if the master dies before the client is detected (doc/guarantees.md).
	leader.AwaitLog(waitTimeout, 0, "in doubt")
	mark := leader.Mark()
	master.KillBoth()
	standby.Start()
	harness.Await(t, 2*waitTimeout, "it is decided who may be master", func() (string, bool) {
		now := c.Data()
		return harness.Summary(
				now,
			), now.Cluster.Status.Master == c.DB(standby).UID ||
				leader.Logged(mark, "no eligible masters")
	})
	master.Start()
	w.AwaitRowsSince(t, 2*waitTimeout, time.Now(), 20)
	w.WantAll(t, c.Proxies[0].SQL())
}

// If there is a spare, a synchronous standby that dies, is stopped or confirms nothing doesn't block writes
// for failInterval (20 s).
func TestFailedSyncStandbyIsReplaced(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: defaults(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	w := harness.StartWriter(c.Proxies[0].SQL())
	start := func(k *harness.Keeper) { k.Start() }
	signalReceiver := func(signal unix.Signal) func(*harness.Keeper) {
		return func(k *harness.Keeper) {
			if len(k.SignalServer("walreceiver", signal)) == 0 {
				t.Fatalf("%s has no WAL receiver", k.UID)
			}
		}
	}
	for _, fault := range []struct {
		name     string
		do, undo func(*harness.Keeper)
	}{
		{"killed", (*harness.Keeper).KillBoth, start},
		{"stopped", (*harness.Keeper).Stop, start},
		{"WAL receiver frozen", signalReceiver(unix.SIGSTOP), signalReceiver(unix.SIGCONT)},
	} {
		w.AwaitRows(t, waitTimeout, 20)
		master, standbys := c.Roles()
		listed := standbys[0]
		if c.DB(listed).UID != c.DB(master).Spec.SynchronousStandbys[0] {
			listed = standbys[1]
		}
		at := time.Now()
		fault.do(listed)
		w.AwaitRowsSince(t, 15*time.Second, at, 20)
		t.Logf("%s: %s without an acknowledgement", fault.name, w.Gap(at).Round(time.Millisecond))
		fault.undo(listed)
		c.AwaitHealthy(2*waitTimeout, 3)
		c.AwaitSynchronous(waitTimeout)
	}
	w.WantAll(t, c.Proxies[0].SQL())
}

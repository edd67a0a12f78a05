//go:build integration

package integration

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
)

// A rolling restart restarts each PostgreSQL once, the master's by a switchover, and loses
// nothing; in place the same keeper stays the master.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 20)
	master, _ := c.Roles()
	before := map[*harness.Keeper]int{}
	for _, k := range c.Keepers {
		before[k] = k.Postmaster()
	}
	output := c.Ctl("restart", "--all", "--yes")
	if !strings.Contains(output, "switched over from keeper "+master.UID) || strings.Count(output, "restarted in") != 2 {
		t.Errorf("stolonctl restart printed %q", output)
	}
	c.AwaitHealthy(waitTimeout, 3)
	for k, pid := range before {
		if now := k.Postmaster(); now == pid || now == 0 {
			t.Errorf("PostgreSQL of %s was process %d and is %d after a restart", k.UID, pid, now)
		}
	}
	c.AwaitSynchronous(waitTimeout)
	now, _ := c.Roles()
	at := time.Now()
	c.Ctl("restart", "--in-place", "--yes", now.UID)
	w.AwaitRowsSince(t, waitTimeout, at, 20)
	if after, _ := c.Roles(); after != now {
		t.Errorf("%s is master after a restart of %s in place", after.UID, now.UID)
	}
	c.AwaitHistory(waitTimeout,
		now.UID+": PostgreSQL restarted: an operator requested a restart. Clients had no master for ")
	loaded := now.SQL().Query("select pg_conf_load_time()")
	c.Ctl("reload", "--yes", now.UID)
	if again := now.SQL().Query("select pg_conf_load_time()"); again == loaded {
		t.Errorf("the configuration is still that of %s after a reload", loaded)
	}
	switchToUnlisted(t, c)
	drill(t, c)
	reinit(t, c)
	w.Stop()
	w.WantAll(t, c.Proxies[0].SQL())
}

// The standby delays its replay, so its lag never ends.
func TestRestartAndReinitEndWithLaggingStandby(t *testing.T) {
	t.Parallel()
	delay := harness.Parameters(map[string]string{"recovery_min_apply_delay": "1h"})
	spec := harness.FastSpec(harness.Spec{"pgParameters": delay})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	master, standbys := c.Roles()
	standby := standbys[0]
	createLag := func() {
		master.SQL().Query("select txid_current()") // the replay waits at this commit
		writeMessage(master, 2*walSegmentSize)
		master.SQL().Query("select txid_current(), pg_switch_wal()")
		awaitStatus(t, c, waitTimeout, "the standby is far behind", func(s status) bool {
			return s.Keepers[0].State == "replaying" || s.Keepers[1].State == "replaying"
		})
	}

	createLag()
	wantRefusal(t, c, "--in-place", "restart", "--all", "--dry-run")
	out := c.Ctl("restart", "--all", "--in-place")
	if strings.Count(out, "restarted in") != 2 || !strings.Contains(out, "behind the master") {
		t.Errorf("stolonctl restart printed %q, want two restarts and the lag", out)
	}

	// The command is frozen until the new standby lags too. Its base backup waits for the checkpointer meanwhile.
	oldDB := c.DB(standby).UID
	master.SignalServer("checkpointer", unix.SIGSTOP)
	ctl := c.StartCtl("reinit", "--last-standby", standby.UID)
	c.AwaitData(waitTimeout, "the standby has a new db", func(cd *cluster.ClusterData) bool {
		return cd.DBOf(standby.UID).UID != oldDB
	})
	ctl.AwaitLog(waitTimeout, 0, standby.UID+": joining")
	ctl.Freeze()
	master.SignalServer("checkpointer", unix.SIGCONT)
	c.AwaitHealthy(waitTimeout, 2)
	createLag()
	ctl.Resume()
	if code := ctl.AwaitExit(waitTimeout); code != 0 || !ctl.Logged(0, "behind the master") {
		t.Errorf("stolonctl reinit: exit status %d, %q, want success and the lag", code, ctl.Log())
	}
}

// inSync returns the synchronous standbys.
func inSync(t *testing.T, c *harness.Cluster, master *harness.Keeper, standbys []*harness.Keeper) int {
	t.Helper()
	i := slices.IndexFunc(standbys, func(k *harness.Keeper) bool {
		return slices.Contains(c.DB(master).Status.SynchronousStandbys, c.DB(k).UID)
	})
	if i < 0 {
		t.Fatal("no standby is known to be in sync")
	}
	return i
}

// switchToUnlisted switches over to the asynchronous standby.
func switchToUnlisted(t *testing.T, c *harness.Cluster) {
	t.Helper()
	c.AwaitHealthy(waitTimeout, 3)
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	target := standbys[1-inSync(t, c, master, standbys)]
	if output := c.Ctl("switchover", "--yes", "--to", target.UID); !strings.Contains(output,
		"switched over from keeper "+master.UID+" to keeper "+target.UID) {
		t.Errorf("stolonctl switchover --to %s printed %q", target.UID, output)
	}
}

// drill measures a switchover. The old master comes back as a standby.
func drill(t *testing.T, c *harness.Cluster) {
	t.Helper()
	c.AwaitHealthy(waitTimeout, 3)
	c.AwaitSynchronous(waitTimeout)
	master, _ := c.Roles()
	proxy := c.Proxies[0].SQL()

	output := c.Ctl("drill", "--yes", "--connect", proxy.ConnInfo())
	if !strings.Contains(output, "the longest pause was ") || !strings.Contains(output, "no acknowledged row is missing") {
		t.Errorf("stolonctl drill printed %q", output)
	}
	now, _ := c.Roles()
	if now == master || !strings.Contains(output, " keeper "+master.UID) || !strings.Contains(output, " keeper "+now.UID) {
		t.Errorf("%s was the master, and %s is; stolonctl drill printed %q", master.UID, now.UID, output)
	}

	c.AwaitHealthy(waitTimeout, 3)
	if left := proxy.Query("select to_regclass('stolon_drill') is null"); left != "true" && left != "t" {
		t.Errorf("the table is left: %q", left)
	}
}

// reinit resyncs the synchronous standby, unnoticed by clients, and checks that the last standby is
// refused.
func reinit(t *testing.T, c *harness.Cluster) {
	t.Helper()
	c.AwaitHealthy(waitTimeout, 3)
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	i := inSync(t, c, master, standbys)
	standby := standbys[i]
	mark := filepath.Join(standby.PGDir(), "mark")
	if err := os.WriteFile(mark, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if output := c.Ctl("reinit", "--yes",
		standby.UID); !strings.Contains(output, "a new copy of the data of "+master.UID) ||
		!strings.Contains(output, "copied in") {
		t.Errorf("stolonctl reinit printed %q", output)
	}
	if _, err := os.Stat(mark); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the data of before is still in place: %v", err)
	}
	harness.Await(t, waitTimeout, "the old data is removed", func() (string, bool) {
		asides, err := filepath.Glob(standby.PGDir() + ".aside*")
		return fmt.Sprint(asides, err), len(asides) == 0
	})
	if now, _ := c.Roles(); now != master {
		t.Errorf("%s is master after a standby was copied, want %s", now.UID, master.UID)
	}
	standbys[1-i].Stop()
	c.AwaitSynchronous(waitTimeout)
	if _, stderr, code := c.RunCtl("", "reinit", "--yes", standby.UID); code != 1 ||
		!strings.Contains(stderr, "no standby could take over if the master failed") {
		t.Errorf("reinit of the last standby: exit status %d, %q", code, stderr)
	}
	if output := c.Ctl("reinit", "--last-standby", "--yes",
		standby.UID); !strings.Contains(output, "no keeper can take over from "+master.UID+". ALL WRITES WAIT") ||
		!strings.Contains(output, "copied in") {
		t.Errorf("reinit --last-standby printed %q", output)
	}
	standbys[1-i].Start()
}

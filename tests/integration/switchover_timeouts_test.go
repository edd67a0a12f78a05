//go:build integration

package integration

import (
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/tests/lib/harness"
)

// slowRelay forwards one connection to the port, and passes on the responses at 4 MB/s at most. It returns its port.
func slowRelay(t *testing.T, port string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })

	go func() {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		server, err := net.Dial("tcp", net.JoinHostPort("127.0.0.1", port))
		if err != nil {
			return
		}
		defer server.Close()
		_ = server.(*net.TCPConn).SetReadBuffer(256 << 10) // otherwise the kernel takes much of the WAL
		go func() { _, _ = io.Copy(server, client) }()

		buffer := make([]byte, 256<<10)
		for err == nil {
			var n int
			if n, err = server.Read(buffer); err == nil {
				_, err = client.Write(buffer[:n])
			}
			time.Sleep(time.Duration(n) * time.Second / 4e6)
		}
	}()
	return strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
}

// receiveWAL starts pg_receivewal, which reaches the node at the port, and waits until it streams.
func (n *node) receiveWAL(t *testing.T, port string) {
	receiver := exec.Command(filepath.Join(harness.PGBin(), "pg_receivewal"), "--no-loop", "-D", t.TempDir(),
		"-d", "host=127.0.0.1 sslmode=disable user=repl port="+port)
	n.must(receiver.Start())
	t.Cleanup(func() { _, _ = receiver.Process.Kill(), receiver.Wait() })
	harness.Await(t, waitTimeout, "it streams", func() (string, bool) {
		state := n.query("select state from pg_stat_replication")
		return state, state == "streaming"
	})
}

func TestRequestTimeoutAppliesToOpenSessions(t *testing.T) {
	t.Parallel()
	n := newNode(t, "slow", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{}) // it has used the shared session
	n.must(n.try(short(t), "alter function pg_is_in_recovery() rename to original; "+
		"create function pg_catalog.pg_is_in_recovery() returns boolean "+
		"language sql as 'select true from pg_sleep(11)'"))

	n.client.SetRequestTimeout(time.Minute)
	if slept, err := n.client.InRecovery(short(t)); err != nil || !slept {
		t.Errorf("InRecovery = %t, %v, want the result of the slow function", slept, err)
	}
}

func TestKeeperThatStopsCompletesSlowSwitchover(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: defaults(nil), Keeper: func(k *harness.Keeper) {
		k.Flags = append(k.Flags, "--switchover-on-stop=true")
	}})
	master, standby := pair(c)
	c.AwaitCaughtUp(waitTimeout, master, standby)

	resume := stopSlowly(t, master)
	time.Sleep(cluster.SwitchoverShutdownTimeout + time.Second) // the duration of the fault
	resume()

	master.AwaitExit(waitTimeout)
	master.WantLog("switchover completed, stopping")
}

// The drain of a node stops both the master's keeper and the leading sentinel.
func TestLeaderThatStopsCompletesItsSwitchover(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: defaults(nil), Keeper: func(k *harness.Keeper) {
		k.Flags = append(k.Flags, "--switchover-on-stop=true")
	}})
	master, standby := pair(c)
	leader := c.Leader()
	writer := harness.StartWriter(c.Proxies[0].SQL())
	writer.AwaitRows(t, waitTimeout, 5)

	resume := stopSlowly(t, master)
	mark := leader.Mark()
	must(t, unix.Kill(leader.PID(), unix.SIGTERM))
	leader.AwaitLog(waitTimeout, mark, "completing the operation before stopping")
	resume()

	leader.AwaitExit(waitTimeout) // no other sentinel runs
	c.AwaitMaster(waitTimeout, standby)
	writer.AwaitRowsSince(t, waitTimeout, time.Now(), 5)
	writer.WantAll(t, standby.SQL())
}

// stopSlowly sends SIGTERM to the master's keeper, and returns when the shutdown of its switchover has begun. That
// lasts until resume is called.
func stopSlowly(t *testing.T, master *harness.Keeper) (resume func()) {
	t.Helper()
	frozen := master.SignalServer("background writer", unix.SIGSTOP)
	if len(frozen) != 1 {
		t.Fatalf("got the background writers %v, want one", frozen)
	}
	mark := master.Mark()
	must(t, unix.Kill(master.PID(), unix.SIGTERM))
	master.AwaitLog(waitTimeout, mark, "stopping postgres for a switchover")
	return func() { _ = unix.Kill(frozen[0], unix.SIGCONT) } // it has been killed if the keeper gave up
}

// delayStore delays each response of the store to the daemons of a cluster with relays.
func delayStore(c *harness.Cluster, delay time.Duration) {
	for _, k := range c.Keepers {
		k.Relay.DelayResponses(delay)
	}
	for _, s := range c.Sentinels {
		s.Relay.DelayResponses(delay)
	}
	for _, p := range c.Proxies {
		p.Relay.DelayResponses(delay)
	}
}

func TestSynchronousStandbyIsReplacedBeforeItStopsWithSlowStore(t *testing.T) {
	t.Parallel()
	spec := defaults(harness.Spec{"synchronousReplication": true})
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec, Relays: true, Flags: []string{}})
	c.AwaitSynchronous(waitTimeout)
	standby := c.SyncStandby()
	db := c.DB(standby).UID
	writer := harness.StartWriter(c.Proxies[0].SQL())
	writer.AwaitRows(t, waitTimeout, 5)

	delayStore(c, 700*time.Millisecond)
	start := time.Now()
	standby.Stop()
	if listed := c.Data().Master().Spec.SynchronousStandbys; slices.Contains(listed, db) {
		t.Errorf("%s has stopped while commits wait for %v", db, listed)
	}
	writer.AwaitRowsSince(t, 2*waitTimeout, time.Now(), 5)
	t.Logf("%s without a commit", writer.Gap(start))
}

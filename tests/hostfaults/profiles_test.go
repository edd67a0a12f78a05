//go:build integration

package hostfaults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
	"stolon/tests/lib/servers"
)

// profileTimeout bounds each wait of TestProfiles.
const profileTimeout = 5 * time.Minute

// A profile is a kind of machine. It changes the options of a cluster, and returns what remains to be done once the
// master serves. By default each is small enough for every run of the tests.
type profile func(t *testing.T, o *harness.Options) (prepare func(*profiledCluster))

// profiledCluster is a synchronous cluster with default timeouts, and a client that writes.
type profiledCluster struct {
	*harness.Cluster
	t       *testing.T
	options harness.Options
	writer  *harness.Writer
	// beforeChange is called before each change of master.
	beforeChange func()
}

// The core scenarios lose no commit on any kind of machine.
func TestProfiles(t *testing.T) {
	t.Parallel()
	for name, apply := range map[string]profile{"in_use": inUse, "distant": distant, "volumes": volumes} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			network.Require(t)
			o := harness.Options{Keepers: 2, Proxies: 1, Flags: []string{}, Keeper: func(*harness.Keeper) {}}
			o.Spec = harness.Spec{"initMode": "new", "synchronousReplication": true, "usePgrewind": true}
			prepare := apply(t, &o)

			c := &profiledCluster{Cluster: harness.Start(t, o), t: t, options: o, beforeChange: func() {}}
			c.AwaitSynchronous(profileTimeout)
			c.writer = harness.StartWriter(c.Proxies[0].SQL())
			prepare(c)

			for _, scenario := range []struct {
				name string
				run  func()
			}{
				{"new standby", c.addStandby},
				{"switchover", c.switchOver},
				{"failover and rejoin", c.failOverAndRejoin},
				{"restart", func() { c.ctl("restart", "--yes", "--all") }},
			} {
				start := time.Now()
				scenario.run()
				c.AwaitHealthy(profileTimeout, len(c.Keepers))
				c.ctl("wait")
				c.writer.AwaitRows(t, profileTimeout, 5)
				t.Logf("%s: %.1f s, of which %.1f s without a commit",
					scenario.name, time.Since(start).Seconds(), c.writer.Gap(start).Seconds())
			}
			c.writer.WantAll(t, c.Proxies[0].SQL())
		})
	}
}

// ctl is Cluster.Ctl with profileTimeout.
func (c *profiledCluster) ctl(args ...string) {
	c.t.Helper()
	if p := c.StartCtl(args...); p.AwaitExit(profileTimeout) != 0 {
		c.t.Fatalf("stolonctl %s has failed: %s", args, p.Log())
	}
}

func (c *profiledCluster) addStandby() {
	k := c.AddKeeper()
	c.options.Keeper(k)
	k.Start()
}

func (c *profiledCluster) switchOver() {
	c.beforeChange()
	old, _ := c.Roles()
	c.ctl("switchover", "--yes")
	c.AwaitNewMaster(profileTimeout, old)
}

// failOverAndRejoin kills a master that has WAL which no standby has, and expects pg_rewind to repair it.
func (c *profiledCluster) failOverAndRejoin() {
	c.beforeChange()
	old, standbys := c.Roles()
	old.AwaitProbed(profileTimeout, len(standbys))
	old.SignalServer("walsender", unix.SIGSTOP)
	old.SQL().Query("set synchronous_commit = local; create table diverged ()")
	old.Kill()
	old.KillAllOfPostgres()

	c.AwaitNewMaster(profileTimeout, old)
	c.writer.AwaitRowsSince(c.t, profileTimeout, time.Now(), 5)

	mark := old.Mark()
	old.Start()
	c.AwaitHealthy(profileTimeout, len(c.Keepers))
	if !old.Logged(mark, "pg_rewind succeeded") || old.Logged(mark, "pg_basebackup") {
		c.t.Errorf("%s has not rejoined by pg_rewind alone", old.UID)
	}
}

// inUse has large shared buffers, writers, many databases and idle sessions.
func inUse(t *testing.T, o *harness.Options) func(*profiledCluster) {
	usage := harness.Usage{SharedBuffers: "128MB", Scale: 1, Rate: 40, Databases: 3, IdleSessions: 20}
	if harness.FullSize() {
		usage = harness.FullUsage
	}
	o.Spec["pgParameters"] = usage.Parameters()

	return func(c *profiledCluster) {
		usage.Start(c.Proxies[0].SQL())
		c.beforeChange = func() { t.Cleanup(usage.OpenIdleSessions(c.Proxies[0].SQL())) }
	}
}

// distant has a round trip of 50 ms between any two processes, and a slow store.
func distant(t *testing.T, o *harness.Options) func(*profiledCluster) {
	storeDelay := 25 * time.Millisecond
	if harness.FullSize() {
		storeDelay = 1950 * time.Millisecond
	}
	n := network.NewDistant(t, 50*time.Millisecond)
	o.Relays = true
	o.Place = func(name string) servers.Place {
		if name == "store" {
			return n.Here()
		}
		return n.Place(name)
	}

	delayKeeper := func(*harness.Keeper) {}
	o.Keeper = func(k *harness.Keeper) { delayKeeper(k) }
	return func(c *profiledCluster) {
		delayKeeper = func(k *harness.Keeper) { k.Relay.DelayResponses(storeDelay) }
		for _, k := range c.Keepers {
			delayKeeper(k)
		}
		c.Sentinels[0].Relay.DelayResponses(storeDelay)
		c.Proxies[0].Relay.DelayResponses(storeDelay)
	}
}

// volumes has the data, the WAL and a tablespace on small file systems of their own, behind symbolic links. The
// tablespace is larger than the free space beside the data.
func volumes(t *testing.T, o *harness.Options) func(*profiledCluster) {
	root := harness.ShortTempDir(t)
	mountBehind := func(link, size string) string {
		volume := filepath.Join(root, filepath.Base(link)+".volume")
		mountDiskOfSize(t, volume, size)
		if err := os.Symlink(volume, link); err != nil {
			t.Fatal(err)
		}
		return link
	}

	// Each keeper finds a volume of its own at the tablespace's path.
	tablespace := mountBehind(filepath.Join(root, "tablespace"), "1m")
	o.Place = func(name string) servers.Place {
		if !strings.HasPrefix(name, "keeper") {
			return servers.Here
		}
		return servers.Here.WithMount(tablespace+"-"+name, tablespace)
	}
	o.Keeper = func(k *harness.Keeper) {
		mountDiskOfSize(t, tablespace+"-"+k.UID, "200m")
		mountBehind(k.DataDir, "70m")
		k.Flags = []string{"--wal-dir=" + mountBehind(k.DataDir+"-wal", "400m")}
	}

	return func(c *profiledCluster) {
		master := c.Proxies[0].SQL()
		master.Query(fmt.Sprintf("create tablespace apart location '%s'", tablespace))
		master.Query("create table large tablespace apart as select repeat('x', 1000) from generate_series(1, 70000)")
	}
}

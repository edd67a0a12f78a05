package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// measureStandbys measures how long a keeper takes to make a standby, beside PostgreSQL's programs alone. The cluster
// has three keepers, default settings, and the data of harness.FullUsage. Those settings include TLS, so the peers use
// it too.
func measureStandbys(t *harness.Script, results *table) {
	if !selected("rejoin", "reinit") {
		return
	}
	usage := sized(harness.FullUsage, harness.Usage{SharedBuffers: "256MB", Scale: 20, Databases: 10})
	parameters := usage.Parameters()
	parameters["wal_keep_size"] = "4GB" // for the copy that is rewound by hand
	c := startCluster(t, 3, 1, harness.Spec{"usePgrewind": true, "pgParameters": parameters})

	// The load ends after the failover, so that both contenders have the same WAL to replay.
	var killed *harness.Keeper
	if harness.Run(func(load *harness.Script) {
		port, _ := strconv.Atoi(c.Proxies[0].Port) // the harness has formatted it
		usage.Start(harness.ServerAt(load, port, harness.Superuser).As(harness.Superuser, c.Password))
		time.Sleep(sized(10*time.Second, 3*time.Second))
		if selected("rejoin") {
			killed, _ = c.Roles()
			killed.KillBoth()
			c.AwaitRoute(timeout, c.AwaitNewMaster(timeout, killed))
			time.Sleep(2 * time.Second)
		}
	}) != 0 {
		t.Fatal("the load has failed")
	}
	master, _ := c.Roles()
	master.SQL().Load("checkpoint") // otherwise only the first of two contenders would wait for it
	defer harness.StartWriter(c.Proxies[0].SQL()).Stop()

	if killed != nil {
		measureRejoin(t, results, master, killed)
	}
	ctl(t, c, "wait")
	if selected("reinit") {
		measureReinit(t, results, c)
	}
	if selected("commands") {
		size := master.SQL().Query("select pg_size_pretty(sum(pg_database_size(oid))) from pg_database")
		results.withData = timeCommands(t, c, fmt.Sprintf("%d databases, %s", usage.Databases, size))
	}
}

// startCluster starts a synchronous cluster with default timeouts.
func startCluster(t *harness.Script, keepers, proxies int, spec harness.Spec) *harness.Cluster {
	spec["initMode"] = "new"
	c := harness.Start(t, harness.Options{
		Keepers: keepers, Proxies: proxies, Spec: spec, Flags: []string{}, Metrics: true, NoWait: true,
	})
	seconds := timed(func() {
		c.AwaitHealthy(timeout, keepers)
		c.AwaitSynchronous(timeout)
		ctl(t, c, "wait")
	})
	fmt.Printf("a new cluster of %d keepers is healthy after %.1f s\n", keepers, seconds)
	return c
}

// measureRejoin measures the time until a killed master streams again, and has caught up.
func measureRejoin(t *harness.Script, results *table, master, killed *harness.Keeper) {
	duplicate := filepath.Join(t.TempDir(), "postgres")
	run(t, "cp", "--archive", killed.PGDir(), duplicate)
	run(t, "sync", "--file-system", duplicate)

	mark := killed.Mark()
	byKeeper := timed(func() {
		killed.Start()
		awaitStreaming(t, master, killed.SQL())
	})
	killed.AwaitLog(timeout, mark, "pg_rewind succeeded")

	standby := master.SQL()
	standby.Port = strconv.Itoa(servers.Port(t))
	_ = os.Remove(filepath.Join(duplicate, "postgresql.auto.conf")) // pg_rewind rejects a symbolic link
	_ = os.Remove(filepath.Join(duplicate, "postmaster.pid"))
	var rewind float64
	byHand := timed(func() {
		rewind = timed(func() { // it runs the crash recovery too
			run(t, program("pg_rewind"), "--target-pgdata="+duplicate, "--source-server="+master.SQL().TLS().ConnInfo())
		})
		startStandby(t, duplicate, standby.Port, master)
		awaitStreaming(t, master, standby)
	})
	run(t, program("pg_ctl"), "stop", "--pgdata="+duplicate, "--mode=immediate")
	_ = os.RemoveAll(duplicate)

	fmt.Printf("rejoin: %.1f s; by hand %.1f s, of which %.1f s for recovery and pg_rewind\n", byKeeper, byHand, rewind)
	results.add("a killed master until it streams, s", byKeeper, "by hand", byHand)
}

// startStandby starts a copy of a keeper's data, without the settings that refer to the keeper's directory.
func startStandby(t *harness.Script, dataDir, port string, master *harness.Keeper) {
	settings := fmt.Sprintf("port = %s\nprimary_conninfo = '%s'\n", port,
		strings.ReplaceAll(replicationLogin(master), "'", "''"))
	settings += "unix_socket_directories = ''\nshared_preload_libraries = ''\nssl = off\n"
	_ = os.Remove(filepath.Join(dataDir, "postgresql.auto.conf")) // it may be a symbolic link
	servers.WriteFile(t, filepath.Join(dataDir, "postgresql.auto.conf"), settings)
	servers.WriteFile(t, filepath.Join(dataDir, "standby.signal"), "")

	log := dataDir + ".log"
	if exec.Command(program("pg_ctl"), "start", "--pgdata="+dataDir, "--log="+log, "--timeout=300").Run() != nil {
		text, _ := os.ReadFile(log) // the failure is reported anyway
		t.Fatalf("the rewound copy doesn't start:\n%s", text)
	}
}

// awaitStreaming waits until the standby streams, and has replayed what the master has now.
func awaitStreaming(t *harness.Script, master *harness.Keeper, standby harness.Server) {
	query := fmt.Sprintf("select pg_last_wal_replay_lsn() >= '%s' from pg_stat_wal_receiver where status = 'streaming'",
		master.SQL().Query("select pg_current_wal_flush_lsn()"))
	harness.AwaitEvery(t, 100*time.Millisecond, timeout, "the standby streams", func() (string, bool) {
		answer, err := standby.Try(time.Second, query)
		return fmt.Sprint(answer, err), answer == "true"
	})
}

// measureReinit alternates between pg_basebackup alone, and "stolonctl reinit" of the asynchronous standby.
func measureReinit(t *harness.Script, results *table, c *harness.Cluster) {
	master, standbys := c.Roles()
	spare := standbys[0]
	if spare == c.SyncStandby() {
		spare = standbys[1]
	}

	var byKeeper, alone []float64
	for range sized(5, 2) {
		dir := filepath.Join(t.TempDir(), "postgres")
		alone = append(alone, timed(func() {
			run(t, program("pg_basebackup"), "--checkpoint=fast", "--pgdata="+dir, "--dbname="+replicationLogin(master))
		}))
		_ = os.RemoveAll(dir)

		mark := spare.Mark()
		byKeeper = append(byKeeper, timed(func() {
			ctl(t, c, "reinit", "--yes", spare.UID)
			ctl(t, c, "wait")
		}))
		spare.AwaitLog(timeout, mark, "pg_basebackup")
		if spare.Logged(mark, "is ahead of") {
			t.Error("the keeper has taken its data for newer than the master's")
		}
	}
	fmt.Printf("reinit: %.1f s; pg_basebackup: %.1f s\n", byKeeper, alone)
	results.add("reinit until wait returns, s", harness.Median(byKeeper), "pg_basebackup", harness.Median(alone))
}

func replicationLogin(k *harness.Keeper) string {
	return k.SQL().As(harness.Replication, harness.ReplicationPassword).TLS().ConnInfo()
}

// program returns the path of one of PostgreSQL's programs.
func program(name string) string { return filepath.Join(harness.PGBin(), name) }

// run runs a program, which must succeed.
func run(t *harness.Script, name string, args ...string) {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
}

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// measureLifecycle measures what is done to a cluster only rarely, on a small one and on one with ten times its data
// and its databases. The peers are PostgreSQL's programs, run by hand.
func measureLifecycle(t *harness.Script, results *table) {
	if !selected("lifecycle") {
		return
	}
	for _, factor := range sized([]int{1, 10}, []int{1}) {
		if harness.Run(func(t *harness.Script) { lifecycle{t, results, 4 * factor, 3 * factor}.measure() }) != 0 {
			t.Fatal("a step has failed")
		}
	}
}

// A lifecycle is the measurement for one size of the data.
type lifecycle struct {
	t                *harness.Script
	results          *table
	scale, databases int
}

func (l lifecycle) add(what string, own float64, peerName string, peer float64) {
	l.results.add(fmt.Sprintf("%s, scale %d, s", what, l.scale), own, peerName, peer)
}

func (l lifecycle) measure() {
	archive := harness.NewArchive(l.t)
	parameters := map[string]string{"archive_mode": "on", "archive_command": archive.ArchiveCommand()}
	c, seconds := l.start(harness.Spec{"initMode": "new", "pgParameters": parameters})
	l.add("init", seconds, "by hand", timed(func() {
		dir := filepath.Join(l.t.TempDir(), "postgres")
		run(l.t, program("initdb"), "--data-checksums", dir)
		newServer(l.t, harness.PGBin(), dir).start("")
	}))

	// Half of the rows are in the backup, and the others only in the archive.
	master := c.Keepers[0].SQL()
	for i := range l.databases {
		master.Query(fmt.Sprint("create database db", i))
	}
	run(l.t, program("pgbench"), "--initialize", fmt.Sprint("--scale=", l.scale/2), master.ConnInfo())
	backup := archive.BackUp(c.Keepers[0])
	run(l.t, program("pgbench"), "--initialize", fmt.Sprint("--scale=", l.scale/2), master.ConnInfo()+" dbname=db0")
	last := master.Query("select pg_walfile_name(pg_switch_wal())")
	master.AwaitQuery(timeout, "select last_archived_wal >= '"+last+"' from pg_stat_archiver", "true")

	restored, byHand := l.measureRestore(archive, backup)
	l.measureUpgrade(restored, byHand)
	l.measureSwap(c)
}

// start returns a cluster of one keeper, and the seconds until its proxy has served a query.
func (l lifecycle) start(spec harness.Spec) (*harness.Cluster, float64) {
	var began time.Time
	c := harness.Start(l.t, harness.Options{
		Keepers: 1, Proxies: 1, Spec: spec, Flags: []string{}, NoWait: true,
		BeforeStart: func(*harness.Cluster) { began = time.Now() },
		Keeper:      allowUpgrade,
	})
	c.Proxies[0].SQL().AwaitQuery(timeout, "select 1", "1")
	return c, time.Since(began).Seconds()
}

func allowUpgrade(k *harness.Keeper) { k.Env = []string{"STKEEPER_PG_UPGRADE_BIN_PATH=" + newerBin()} }

func (l lifecycle) addStandby(c *harness.Cluster) {
	k := c.AddKeeper()
	allowUpgrade(k)
	k.Start()
	c.AwaitHealthy(timeout, 2)
	ctl(l.t, c, "wait")
}

func (l lifecycle) measureRestore(archive harness.Archive, backup harness.Spec) (*harness.Cluster, server) {
	byHand := newServer(l.t, harness.PGBin(), l.t.TempDir())
	alone := timed(func() {
		run(l.t, "tar", "-C", byHand.dir, "-xf", archive.Path("base/base.tar"))
		run(l.t, "chmod", "700", byHand.dir)
		servers.WriteFile(l.t, filepath.Join(byHand.dir, "pg_hba.conf"), "local all all trust\n")
		servers.WriteFile(l.t, filepath.Join(byHand.dir, "recovery.signal"), "")
		byHand.start("hot_standby = off\nrestore_command = '" + archive.RestoreCommand() + "'")
		harness.AwaitEvery(l.t, 20*time.Millisecond, timeout, "the recovery ends", func() (string, bool) {
			_, err := os.Stat(filepath.Join(byHand.dir, "recovery.signal"))
			return "recovery.signal exists", err != nil
		})
		byHand.stop() // it writes the checkpoint that follows a recovery
	})

	c, seconds := l.start(harness.Spec{
		"initMode": "pitr", "pitrConfig": backup, "pgParameters": map[string]string{"archive_mode": "off"},
	})
	l.add("restore", seconds, "by hand", alone)
	return c, byHand
}

// measureUpgrade includes the checks, and a new standby.
func (l lifecycle) measureUpgrade(c *harness.Cluster, old server) {
	version, err := exec.Command(filepath.Join(newerBin(), "postgres"), "-V").Output()
	if err != nil {
		l.t.Fatal(err)
	}
	major := regexp.MustCompile(`\d+`).FindString(string(version))
	l.addStandby(c)
	own := timed(func() {
		ctl(l.t, c, "upgrade", "--yes", "--writes=asynchronous", "--to="+major)
	})

	upgraded := newServer(l.t, newerBin(), filepath.Join(l.t.TempDir(), "postgres"))
	user := "--username=" + harness.Superuser
	l.add("upgrade", own, "by hand", timed(func() {
		for _, step := range [][]string{{"--check"}, nil} {
			run(l.t, "rm", "-rf", upgraded.dir)
			run(l.t, filepath.Join(upgraded.bin, "initdb"), "--data-checksums", user, upgraded.dir)
			run(l.t, "env", append([]string{
				"--chdir=" + l.t.TempDir(), filepath.Join(upgraded.bin, "pg_upgrade"), "--link", user, "--socketdir=/tmp",
				"--jobs=" + strconv.Itoa(runtime.NumCPU()), "-b", old.bin, "-d", old.dir, "-D", upgraded.dir,
				"-p", old.port, "-P", upgraded.port,
			}, step...)...)
		}
		upgraded.start("")
		standby := newServer(l.t, upgraded.bin, filepath.Join(l.t.TempDir(), "postgres"))
		run(l.t, filepath.Join(upgraded.bin, "pg_basebackup"), "--checkpoint=fast", user, "--host=/tmp",
			"--port="+upgraded.port, "--write-recovery-conf", "--pgdata="+standby.dir)
		standby.start("")
	}))
}

// measureSwap lets the cluster swap roles with a standby cluster. The peer is a switchover within a site.
func (l lifecycle) measureSwap(first *harness.Cluster) {
	second, _ := l.start(first.StandbyClusterSpec())
	ctl(l.t, second, "wait")
	swap := timed(func() {
		upstream := first.WriteSpec(harness.Spec{"standbyConfig": second.StandbyConfig()})
		words := strings.Fields(first.Ctl("demote", "--yes", "--file", upstream))
		ctl(l.t, second, "promote", "--token", words[len(words)-1])
	})

	l.addStandby(second)
	l.add("demote and promote", swap, "switchover", timed(func() { ctl(l.t, second, "switchover", "--yes") }))
}

// newerBin returns the programs of the version to upgrade to.
func newerBin() string { return os.Getenv("NEWER_PGBIN") }

// A server is an instance without a keeper. It is stopped when the measurement ends.
type server struct {
	t              *harness.Script
	bin, dir, port string
}

func newServer(t *harness.Script, bin, dir string) server {
	s := server{t, bin, dir, strconv.Itoa(servers.Port(t))}
	t.Cleanup(func() { _ = exec.Command(filepath.Join(bin, "pg_ctl"), "stop", "-D", dir).Run() }) // it may be stopped
	return s
}

// start replaces the configuration with the settings, and returns when the server accepts connections.
func (s server) start(settings string) {
	settings += "\nport = " + s.port + "\nunix_socket_directories = '/tmp'\n"
	_ = os.Remove(filepath.Join(s.dir, "postgresql.auto.conf")) // it may be a symbolic link
	servers.WriteFile(s.t, filepath.Join(s.dir, "postgresql.conf"), settings)

	log := s.dir + ".log"
	if exec.Command(filepath.Join(s.bin, "pg_ctl"), "start", "-D", s.dir, "--log="+log, "--timeout=300").Run() != nil {
		text, _ := os.ReadFile(log) // the failure is reported anyway
		s.t.Fatalf("the server doesn't start:\n%s", text)
	}
}

func (s server) stop() { run(s.t, filepath.Join(s.bin, "pg_ctl"), "stop", "-D", s.dir) }

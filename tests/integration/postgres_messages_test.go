//go:build integration

package integration

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/proc"
	"stolon/tests/lib/harness"
)

// PostgreSQL's messages, labels, process titles and wait events change between versions. This test provokes those that
// stolon parses. Run it with each version: ./test pg 18 -run TestTextsOfPostgreSQL
func TestTextsOfPostgreSQL(t *testing.T) {
	t.Parallel()
	for name, check := range map[string]func(*testing.T, *node){
		"pg_controldata": checkControlDataTexts,
		"parameters":     checkParameterTexts,
		"default limits": checkLimitDefaults,
		"failed starts":  checkStartTexts,
		"logins":         checkLoginTexts,
		"primary":        checkPrimaryTexts,
		"standby":        checkStandbyTexts,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t, "n", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
			n.initialise(cluster.NewConfig{})
			check(t, n)
		})
	}
}

func checkLimitDefaults(t *testing.T, n *node) {
	for _, name := range cluster.StandbyMinimums() {
		want := n.query("select boot_val from pg_settings where name = '" + name + "'")
		if got := cluster.LimitDefault(name, harness.MajorVersion(t)); strconv.Itoa(got) != want {
			t.Errorf("LimitDefault(%s) = %d, want %s", name, got, want)
		}
	}
}

func checkControlDataTexts(t *testing.T, n *node) {
	ctx := short(t)
	n.must(n.postmaster.Stop(ctx, postgresql.Fast))
	if minimums, err := n.dataDir.StandbyMinimums(ctx); minimums["max_connections"] != 100 {
		t.Errorf("StandbyMinimums = %v, %v, want max_connections 100", minimums, err)
	}

	command := exec.Command(filepath.Join(n.options.BinDir, "pg_controldata"), n.options.DataDir)
	command.Env = append(os.Environ(), "LC_ALL=C")
	output, err := command.Output()
	n.must(err)
	for _, want := range []string{
		"wal_log_hints setting: on", "Data page checksum version: ", "Latest checkpoint's TimeLineID: 1",
		"Bytes per WAL segment: 16777216", "Backup start location: 0/0", "Minimum recovery ending location: 0/0",
		"Min recovery ending loc's timeline: 0",
	} {
		if !strings.Contains(strings.Join(strings.Fields(string(output)), " "), want) {
			t.Errorf("pg_controldata doesn't print %q:\n%s", want, output)
		}
	}

	path := filepath.Join(n.options.DataDir, "global", "pg_control")
	content, err := os.ReadFile(path)
	n.must(err)
	content[0]++ // in the system identifier
	n.must(os.WriteFile(path, content, 0o600))
	if _, err := n.dataDir.StandbyMinimums(ctx); err == nil {
		t.Error("a pg_control with an incorrect checksum is accepted")
	}
}

func checkParameterTexts(t *testing.T, n *node) {
	const value = "987654321"
	parameters := map[string]string{
		"unknown": value, "wal_level": value, "fsync": value, "max_connections": value, "datestyle": "x" + value,
		"work_mem": "4MB",
	}
	rejected, err := n.postmaster.ValidateParameters(short(t), parameters)
	n.must(err)
	for name := range parameters {
		refusal, got := rejected[name]
		if want := name != "work_mem"; got != want {
			t.Errorf("%s is rejected: %t, want %t", name, got, want)
		}
		if strings.Contains(refusal.Reason, value) || strings.Contains(refusal.Reason, "postgresql.conf") {
			t.Errorf("the reason %q has the value or the temporary file", refusal.Reason)
		}
	}
}

func checkStartTexts(t *testing.T, n *node) {
	ctx := short(t)
	n.must(n.postmaster.Stop(ctx, postgresql.Fast))
	wantFailure := func(parameters map[string]string, text string, ofHost bool) {
		t.Helper()
		n.user = parameters
		err := n.postmaster.Start(ctx, n.config(nil), true)
		if err == nil {
			err = n.postmaster.WaitReady(ctx)
		}
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("with %v: got %v, want an error with %q", parameters, err, text)
		}
		if got := postgresql.IsHostFailure(err, n.options.DataDir, false); got != ofHost {
			t.Errorf("%v: is a failure of the host: %t, want %t", err, got, ofHost)
		}
	}

	wantFailure(map[string]string{"shared_preload_libraries": "missing"}, "missing", true)
	wantFailure(map[string]string{"ssl": "on", "ssl_cert_file": "/missing.crt"}, "missing.crt", true)
	wantFailure(map[string]string{"ssl": "on", "ssl_cert_file": "missing.crt"}, "missing.crt", false)
	wantFailure(map[string]string{"huge_pages": "on", "shared_buffers": "4TB"}, "memory", true)

	port, err := net.Listen("tcp", "127.0.0.1:"+n.options.Port)
	n.must(err)
	wantFailure(nil, "port "+n.options.Port, true)
	port.Close()

	n.must(os.RemoveAll(filepath.Join(n.options.DataDir, "pg_xact", "0000")))
	wantFailure(nil, "pg_xact", false)
	wantFailure(map[string]string{"logging_collector": "on"}, "pg_xact", false)
}

func checkLoginTexts(t *testing.T, n *node) {
	dirs, _ := filepath.Glob(filepath.Join(n.options.DataDir, "base", "*"))
	for _, tt := range []struct {
		script string
		want   cluster.Cause
	}{
		{"chmod 0 $0/PG_VERSION", cluster.LoginFails},
		{"rm -f $0/PG_VERSION", cluster.LoginNoFiles},
		{"rm -r $0", cluster.LoginNoFiles},
	} {
		for _, dir := range dirs {
			n.must(exec.Command("sh", "-c", tt.script, dir).Run())
		}
		restarted := n.another()
		_, err := restarted.dataDir.Inspect(short(t))
		n.must(err)
		_, err = restarted.client.InRecovery(short(t))
		if got := postgresql.LoginOf(err).Failure; got != tt.want {
			t.Errorf("after %q: %v is classified as %q, want %q", tt.script, err, got, tt.want)
		}
	}
}

func checkPrimaryTexts(t *testing.T, n *node) {
	n.query("create table t ()")
	n.must(n.postmaster.Stop(short(t), postgresql.Fast))
	n.user, n.sync = map[string]string{"archive_mode": "on", "archive_command": "sleep 600"}, "absent"
	n.start(nil)
	tracker := proc.NewTracker(n.options.DataDir)
	_, err := tracker.Running()
	n.must(err)

	n.query("checkpoint; select pg_switch_wal()")
	n.await("the titles show the archiver's command and the checkpointer", func() bool {
		isArchiving := func(pid int) bool { return strings.Contains(proc.Title(pid), "archiver archiving ") }
		return slices.ContainsFunc(tracker.Archivers(), isArchiving) && tracker.Activity().CheckpointerWrote > 0
	})

	notices := n.runInBackground("truncate t")
	n.await("a commit waits", func() bool { return n.sample().CommitWait > 0 })
	for _, statement := range []string{"vacuum full t", "reindex table t", "cluster t"} {
		n.runInBackground(statement)
	}
	n.await("the titles show the commit and the maintenance", func() bool {
		wait := tracker.LockWait("su", []string{"postgres"})
		return len(wait.Commits) == 1 && len(wait.Maintenance) == 3
	})

	// This instance has no commit guard.
	n.query("select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'")
	if got := <-notices; !strings.Contains(got, "synchronous replication") { // stolonctl drill depends on it
		t.Errorf("the warning for an unconfirmed commit is %q", got)
	}
}

// runInBackground runs a statement through the Unix socket. The channel gets its first notice, and is then closed.
func (n *node) runInBackground(statement string) <-chan string {
	notices := make(chan string, 1)
	config, err := pgconn.ParseConfig("user=su dbname=postgres host=" + n.options.SocketDir + " port=" + n.options.Port)
	n.must(err)
	config.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) {
		if len(notices) == 0 {
			notices <- notice.Message
		}
	}
	conn, err := pgconn.ConnectConfig(short(n.t), config)
	n.must(err)

	var session sync.WaitGroup
	n.t.Cleanup(session.Wait)
	session.Go(func() {
		defer close(notices)
		defer conn.Close(context.Background())
		_, _ = conn.Exec(n.t.Context(), statement).ReadAll() // the end of the test cancels it
	})
	return notices
}

func checkStandbyTexts(t *testing.T, primary *node) {
	ctx := short(t)
	primary.query("create table t (); select pg_create_physical_replication_slot('" + conf.SlotName("s") + "', true)")
	n := newNode(t, "s", primary.roles, "trust")
	core, logs := observer.New(zap.DebugLevel)
	n.options.Log = zap.New(core)
	n.instance = n.another()

	// BaseBackup passes on only one line in several seconds.
	backup := exec.Command(filepath.Join(harness.PGBin(), "pg_basebackup"), "-v", "-P", "-c", "fast",
		"-D", n.options.DataDir, "-h", "127.0.0.1", "-p", primary.options.Port, "-U", "repl")
	output, err := backup.CombinedOutput()
	n.must(err)
	wantProgress(t, "pg_basebackup", strings.Split(string(output), "\n"))

	n.start(primary.behind("s"))
	postmaster, err := proc.NewTracker(n.options.DataDir).Running()
	n.must(err)
	n.await("the titles show streaming", func() bool {
		primary.query("insert into t default values")
		return strings.Contains(proc.Title(n.sample().ReceiverPID), " streaming ") &&
			postmaster.IsStreaming() && postmaster.RequestedSegment() != ""
	})

	awaitCause := func(statement string, want cluster.StallCause) {
		primary.query(statement)
		n.await("replay waits for: "+string(want), func() bool { return n.sample().ReplayWait == want })
	}
	n.query("select pg_wal_replay_pause()")
	awaitCause("insert into t default values", cluster.ReplayPaused)
	n.query("select pg_wal_replay_resume()")
	n.runInBackground("select pg_sleep(600), count(*) from t")
	n.await("the query has its lock", func() bool {
		return n.query("select count(*) from pg_locks where relation = 't'::regclass") == "1"
	})
	awaitCause("truncate t", cluster.ReplayConflict)

	n.must(n.postmaster.Stop(ctx, postgresql.Fast))
	delayed := primary.behind("s")
	delayed.MinApplyDelay = "1h"
	n.start(delayed)
	awaitCause("insert into t default values", cluster.ReplayDelayed)

	n.query("select pg_promote()")
	n.must(n.postmaster.Stop(ctx, postgresql.Fast))
	var lines []string
	n.must(n.dataDir.Rewind(ctx, primary.source(true, ""), func(line string) { lines = append(lines, line) }))
	wantProgress(t, "pg_rewind", lines)
	if !slices.ContainsFunc(logs.FilterMessage("pg_rewind").All(), func(e observer.LoggedEntry) bool {
		return strings.Contains(e.Context[0].String, "servers diverged at WAL location 0/")
	}) {
		t.Errorf("pg_rewind has not reported the divergence: %v", logs.FilterMessage("pg_rewind").All())
	}
}

func wantProgress(t *testing.T, program string, lines []string) {
	t.Helper()
	if !slices.ContainsFunc(lines, func(line string) bool {
		done, total, ok := postgresql.ParseProgress(line)
		return ok && done > 0 && total > 0
	}) {
		t.Errorf("%s has reported no progress: %q", program, lines)
	}
}

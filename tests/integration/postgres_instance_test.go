//go:build integration

package integration

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lib/pq"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/sys/unix"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	pgclient "stolon/internal/postgresql/client"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/postmaster"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/provision"
	"stolon/internal/postgresql/wal"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// node is an instance under test and its configuration.
type node struct {
	instance
	t       *testing.T
	options proc.Options
	roles   postgresql.Roles
	method  string
	logs    *observer.ObservedLogs
	user    map[string]string // parameters
	sync    string            // synchronous_standby_names
}

func newNode(t *testing.T, name string, roles postgresql.Roles, method string) *node {
	t.Helper()
	core, logs := observer.New(zapcore.InfoLevel)
	dir := filepath.Join(t.TempDir(), name)
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	socket, err := os.MkdirTemp("", "s") // short: a socket's path has 107 bytes
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(socket) })
	n := &node{t: t, roles: roles, method: method, logs: logs, options: proc.Options{
		DataDir: filepath.Join(dir, "postgres"), BinDir: harness.PGBin(), SocketDir: socket,
		Port:      strconv.Itoa(servers.Port(t)),
		Superuser: roles.Superuser, SuperuserPassword: roles.SuperuserPassword, Log: zap.New(core),
	}}
	n.instance = n.another()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		if err := n.postmaster.Stop(ctx, postgresql.Immediate); err != nil {
			t.Error(err)
		}
	})
	return n
}

// another returns a second handle to the same instance, as a restarted keeper has.
func (n *node) another() instance {
	n.t.Helper()
	tracker := proc.NewTracker(n.options.DataDir)
	programs := proc.NewRunner(n.options.BinDir)
	sql, err := pgclient.New(n.options, tracker, programs)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(sql.Close)
	dir := datadir.New(n.options, tracker, programs, sql)
	return instance{
		postmaster: postmaster.New(n.options, tracker, programs, dir, sql),
		client:     sql,
		dataDir: dataDirectory{
			dir, pgwal.NewFetcher(n.options, programs), provision.New(n.options, tracker, programs, dir, sql),
		},
	}
}

// dataDirectory combines the types that implement keeper.DataDirectory.
type dataDirectory struct {
	*datadir.Dir
	*pgwal.Fetcher
	*provision.Provisioner
}

// instance is one keeper process's access to a node.
type instance struct {
	postmaster *postmaster.Postmaster
	client     *pgclient.Client
	dataDir    dataDirectory
}

func (n *node) config(r *conf.Recovery) conf.Config {
	params, _ := conf.Parameters(conf.ParametersInput{
		User: n.user, ListenAddress: "127.0.0.1", Port: n.options.Port,
		MaxStandbys: 5, AdditionalWalSenders: 5, UsePgrewind: true,
		SyncNames: n.sync,
	})
	return conf.Config{Parameters: params, Recovery: r, HBA: conf.HBA(conf.HBAInput{
		DB:          n.options.Port,
		Superuser:   postgresql.Login{User: n.roles.Superuser, Method: n.method},
		Replication: postgresql.Login{User: n.roles.Replication, Method: n.method},
		Users:       []string{"host all all 127.0.0.1/32 " + n.method},
	})}
}

// behind returns the recovery configuration for a standby of n with the given name.
func (n *node) behind(name string) *conf.Recovery {
	return &conf.Recovery{
		Standby: true, TargetTimeline: "latest", PrimarySlotName: conf.SlotName(name),
		PrimaryConninfo: conf.Upstream{
			Host: "127.0.0.1", Port: n.options.Port,
			User: n.roles.Replication, Password: n.roles.ReplicationPassword,
			ApplicationName: conf.ApplicationName(name),
		}.Conninfo(),
	}
}

func (n *node) source(superuser bool, slot string) postgresql.Source {
	s := postgresql.Source{
		Host: "127.0.0.1",
		Port: n.options.Port,
		User: n.roles.Replication, Password: n.roles.ReplicationPassword, Method: n.method,
		ApplicationName: "stolon_copy",
		Slot:            slot,
	}
	if superuser {
		s.User, s.Password, s.Slot = n.roles.Superuser, n.roles.SuperuserPassword, ""
	}
	return s
}

func short(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) look() postgresql.DataDirStatus {
	n.t.Helper()
	l, err := n.dataDir.Inspect(short(n.t))
	n.must(err)
	return l
}

func (n *node) sample() postgresql.Sample {
	n.t.Helper()
	s, err := n.client.Sample(short(n.t))
	n.must(err)
	return s
}

func (n *node) start(r *conf.Recovery) {
	n.t.Helper()
	n.must(n.postmaster.Start(short(n.t), n.config(r), false))
	n.must(n.postmaster.WaitReady(short(n.t)))
}

// initialise creates a primary as a keeper does: first start, roles, restart.
func (n *node) initialise(c cluster.NewConfig) {
	n.t.Helper()
	ctx := short(n.t)
	if c.DataChecksums == nil {
		c.DataChecksums = new(false) // checksums would make wal_log_hints irrelevant
	}
	n.must(n.dataDir.InitDB(ctx, postgresql.InitDBOptions{
		Superuser: n.roles.Superuser,
		Password:  n.roles.SuperuserPassword,
		Scram:     n.roles.Scram,
		Config:    c,
	}))
	n.must(n.postmaster.Start(ctx, n.config(nil), true))
	n.must(n.postmaster.WaitReady(ctx))
	n.must(n.client.SetRoles(ctx, n.roles))
	n.must(n.postmaster.Stop(ctx, postgresql.Fast))
	n.start(nil)
}

// query runs a query as the superuser over TCP.
func (n *node) query(query string) string {
	n.t.Helper()
	var v sql.NullString
	if err := n.try(short(n.t), query, &v); err != nil && err != sql.ErrNoRows {
		n.t.Fatalf("%s: %v", query, err)
	}
	return v.String
}

// try is like query but returns the error. Without into it only executes the statement.
func (n *node) try(ctx context.Context, query string, into ...any) error {
	db := n.open()
	defer db.Close()
	if len(into) == 0 {
		_, err := db.ExecContext(ctx, query)
		return cmp.Or(err, ctx.Err()) // lib/pq reports success if ctx has cancelled the wait for a standby
	}
	return cmp.Or(db.QueryRowContext(ctx, query).Scan(into...), ctx.Err())
}

// open returns connections of the superuser by TCP.
func (n *node) open() *sql.DB {
	connector, err := pq.NewConnector(conf.Conninfo(map[string]string{
		"host": "127.0.0.1", "port": n.options.Port, "user": n.roles.Superuser, "password": n.roles.SuperuserPassword,
		"dbname": "postgres", "sslmode": "disable", "connect_timeout": "10",
	}))
	n.must(err)
	return sql.OpenDB(connector)
}

func (n *node) await(what string, ok func() bool) {
	n.t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			n.t.Fatalf("in 30s: not %s", what)
		}
	}
}

func (n *node) caughtUp(with *node) {
	n.t.Helper()
	n.await("caught up", func() bool { return n.sample().Replayed >= with.sample().Position })
}

var specialCharacters = `p w'o"r\d:é%`

func TestInstanceLifecycle(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"md5", "scram-sha-256", "trust"} {
		t.Run(method, func(t *testing.T) { testLifecycle(t, method) })
	}
}

func testLifecycle(t *testing.T, method string) {
	roles := postgresql.Roles{Superuser: `su per`, Replication: `re pl'1`, Scram: method == "scram-sha-256"}
	if method != "trust" {
		roles.SuperuserPassword = specialCharacters + "1"
		roles.ReplicationPassword = specialCharacters + "²" // which SASLprep changes
	}
	ctx := short(t)
	a := newNode(t, "a", roles, method)
	a.user = map[string]string{"log_line_prefix": `a\b 'c' %m `, "log_statement": "all"}
	if method == "md5" {
		a.user["password_encryption"] = "md5"
	}

	if l := a.look(); !reflect.DeepEqual(l, postgresql.DataDirStatus{}) {
		t.Errorf("Inspect of nothing = %+v", l)
	}
	if a.postmaster.Exited() != nil {
		t.Error("Exited is not nil when nothing runs")
	}
	a.must(a.postmaster.Stop(ctx, postgresql.Fast))
	if major, _, err := a.postmaster.Version(ctx); err != nil || conf.CheckVersion(major) != nil {
		t.Errorf("Version = %d, %v", major, err)
	}
	a.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C", DataChecksums: new(true)})
	wantRoles(t, a, method)
	if err := a.dataDir.InitDB(ctx, postgresql.InitDBOptions{Superuser: "x"}); err == nil {
		t.Error("InitDB over a data directory succeeds")
	}
	a.must(a.client.SetRoles(ctx, roles)) // again: they are updated

	l := a.look()
	if !l.Running || !l.Initialized || l.StandbySignal || l.State != postgresql.InProduction || l.CheckpointTimeline != 1 {
		t.Errorf("Inspect of a primary = %+v", l)
	}
	controlData(t, a, l)
	s := a.sample()
	if !s.Primary || s.TimelineID != 1 || s.ServerSystemID != l.SystemID || s.Position == 0 || s.Replayed > s.Position ||
		s.OldestWAL == "" ||
		s.History != nil {
		t.Errorf("Sample of a primary = %+v", s)
	}
	if got := s.FileParameters["log_line_prefix"]; got != a.user["log_line_prefix"] {
		t.Errorf("log_line_prefix = %q, want %q", got, a.user["log_line_prefix"])
	}
	if got, err := a.client.Show(ctx, "log_line_prefix"); err != nil || got != a.user["log_line_prefix"] {
		t.Errorf("Show(log_line_prefix) = %q, %v", got, err)
	}
	if fi, err := os.Stat(filepath.Join(a.options.DataDir, "postgresql.conf")); err != nil || fi.Mode().Perm() != 0o600 {
		t.Errorf("postgresql.conf: %v, %v", fi.Mode(), err)
	}

	testSlots(t, a)
	b := newNode(t, "b", roles, method)
	testStandby(t, a, b)
	testSynchronousAndCrash(t, a, b)
	testPromoteAndRewind(t, a, b)
}

// testSlots leaves a slot for the standby b.
func testSlots(t *testing.T, a *node) {
	ctx := short(t)
	a.must(a.client.CreateSlot(ctx, conf.SlotName("b")))
	a.must(a.client.CreateSlot(ctx, conf.SlotName("c")))
	a.must(a.client.DropSlot(ctx, conf.SlotName("c")))
	slots, err := a.client.Slots(ctx)
	position, _ := wal.ParseLSN(a.query("select restart_lsn from pg_replication_slots"))
	if want := []postgresql.Slot{{Name: "stolon_b", Position: position}}; err != nil || !slices.Equal(slots, want) {
		t.Errorf("Slots = %v, %v, want %v", slots, err, want)
	}
	a.must(a.client.CheckReplicationLogin(ctx, a.source(false, "")))
	stranger := a.source(false, "")
	stranger.User = "stranger"
	if err := a.client.CheckReplicationLogin(ctx, stranger); err == nil {
		t.Error("CheckReplicationLogin for a role that isn't there succeeds")
	}
	if err := a.client.CreateSlot(ctx, conf.SlotName("b")); err == nil {
		t.Error("CreateSlot of one that exists succeeds")
	}
}

// testStandby makes b a standby of a.
func testStandby(t *testing.T, a, b *node) {
	ctx := short(t)
	systemID := a.look().SystemID
	a.query("create table t (i int)")
	a.query("insert into t values (1)")
	var progress []string
	b.must(os.MkdirAll(b.options.DataDir+".new/junk", 0o700)) // of an attempt before
	b.must(b.dataDir.BaseBackup(ctx, a.source(false, conf.SlotName("b")), postgresql.BackupMetadata{}, func(s string) {
		progress = append(progress, s)
	}))
	if len(progress) == 0 {
		t.Error("the base backup reported no progress")
	}
	b.start(a.behind("b"))
	if l := b.look(); !l.StandbySignal || l.State != postgresql.InArchiveRecovery || !l.Running {
		t.Errorf("Inspect of a standby = %+v", l)
	}
	b.caughtUp(a)
	b.await("streaming", func() bool { return b.sample().ReceiverUp })
	if s := b.sample(); s.Primary || s.TimelineID != 1 || s.ServerSystemID != systemID || s.OldestWAL == "" {
		t.Errorf("Sample of a standby = %+v", s)
	}
	if err := b.postmaster.Start(ctx, b.config(nil), false); err == nil {
		t.Error("Start of a running instance succeeds")
	}
}

// testSynchronousAndCrash changes the synchronous list, then stops b and kills a.
func testSynchronousAndCrash(t *testing.T, a, b *node) {
	ctx := short(t)
	a.sync = conf.SyncNames([]string{"b"}, nil)
	a.must(a.postmaster.Reload(ctx, a.config(nil)))
	a.await("a synchronous standby", func() bool {
		rows := a.sample().Standbys
		return len(rows) == 1 && rows[0].ApplicationName == "stolon_b" && rows[0].State == "streaming" &&
			rows[0].SyncState == "sync" && rows[0].Flush > 0
	})
	a.await("list shown", func() bool { return a.sample().SyncNames == "stolon_b" })
	a.must(a.client.Checkpoint(ctx, false))
	wantUnloggedTablesWritten(t, a)
	a.must(a.postmaster.Reload(ctx, func() conf.Config { a.user["max_connections"] = "77"; return a.config(nil) }()))
	if !a.sample().PendingRestart {
		t.Error("a reload is not over when Reload returns")
	}
	if got, err := a.dataDir.StandbyMinimums(ctx); err != nil || got["max_connections"] != 100 || len(got) != 5 {
		t.Errorf("StandbyMinimums = %v, %v", got, err)
	}
	delete(a.user, "max_connections")

	// A commit waits for a standby that isn't there.
	a.sync = conf.SyncNames([]string{"b", "c"}, nil)
	a.must(a.postmaster.Reload(ctx, a.config(nil)))
	a.await("list shown", func() bool { return a.sample().SyncNames == a.sync })
	if wait := a.sample().CommitWait; wait != 0 {
		t.Errorf("a commit waits for %s, and there is none", wait)
	}
	released := make(chan error, 1)
	go func() { released <- a.try(ctx, "create table waits ()") }()
	a.await("a commit that waits", func() bool { return a.sample().CommitWait > 0 })

	// Adoption, and the notice of a killed postmaster.
	second := a.another()
	exited := second.postmaster.Exited()
	if exited == nil {
		t.Fatal("a running postmaster isn't adopted")
	}
	if s, err := second.client.Sample(ctx); err != nil || !s.Primary {
		t.Errorf("Sample after adoption = %+v, %v", s, err)
	}
	own := a.postmaster.Exited()
	a.sync = ""
	a.must(a.postmaster.Reload(ctx, a.config(nil)))
	a.await("list shown", func() bool { return a.sample().SyncNames == "" })
	a.must(<-released)
	b.must(b.postmaster.Stop(ctx, postgresql.Fast))
	a.query("insert into t values (2)") // b doesn't get it: it diverges when b is promoted
	killed := time.Now()
	a.must(unix.Kill(a.look().PID, unix.SIGKILL))
	for _, c := range []<-chan struct{}{own, exited} {
		select {
		case <-c:
		case <-time.After(5 * time.Second):
			t.Fatal("the end of the postmaster isn't noticed")
		}
	}
	t.Logf("noticed the end of the postmaster after %v", time.Since(killed))
	if l := a.look(); l.Running || l.State != postgresql.InProduction {
		t.Errorf("Inspect after a crash = %+v", l)
	}
}

// testPromoteAndRewind promotes b, and rewinds the crashed primary a to follow it.
func testPromoteAndRewind(t *testing.T, a, b *node) {
	ctx := short(t)
	b.start(&conf.Recovery{Standby: true, TargetTimeline: "latest"})
	began := time.Now()
	b.must(b.postmaster.Promote(ctx))
	t.Logf("promotion took %v", time.Since(began))
	b.must(b.postmaster.Promote(ctx)) // again: nothing to do
	if dropped, err := b.client.TerminateStaleWALSenders(ctx); dropped || err != nil {
		t.Errorf("TerminateStaleWALSenders after a promotion at the end of a record = %t, %v", dropped, err)
	}
	b.must(b.postmaster.Reload(ctx, b.config(nil)))
	s := b.sample()
	if !s.Primary || s.TimelineID != 2 || len(s.History) != 1 || s.History[0].TimelineID != 1 ||
		s.History[0].SwitchPoint == 0 {
		t.Errorf("Sample after promotion = %+v", s)
	}
	b.query("insert into t values (3)")

	// The old master comes back by pg_rewind, after its crash.
	b.must(b.client.CreateSlot(ctx, conf.SlotName("a")))
	a.must(a.dataDir.CheckRewind(ctx, wal.Branch{Timeline: s.TimelineID, History: s.History}))
	a.must(a.dataDir.PrepareRewind(ctx, b.source(true, "")))
	gone := b.source(true, "")
	gone.Port = strconv.Itoa(servers.Port(t))
	if err := a.dataDir.Rewind(ctx, gone, nil); !errors.Is(err, postgresql.ErrRewindNotConnected) {
		t.Errorf("Rewind without a source = %v, want %v", err, postgresql.ErrRewindNotConnected)
	}
	if left, err := filepath.Glob(a.options.DataDir + ".*"); err != nil || len(left) > 0 {
		t.Errorf("left behind by a failed rewind: %v, %v", left, err)
	}
	rewound := ""
	const ownParameters = "synchronous_standby_names = 'own'\n"
	servers.WriteFile(t, filepath.Join(a.options.DataDir, "pg_serial/stolon.conf"), ownParameters)
	savedWAL := a.options.DataDir + ".wal"
	obstacle := filepath.Join(savedWAL, "unreadable")
	a.must(a.dataDir.Rewind(ctx, b.source(true, ""), func(line string) {
		rewound = line
		_ = os.Mkdir(obstacle, 0) // a failure to remove the saved WAL must not discard the rewind
	}))
	a.must(os.Remove(obstacle))
	a.must(os.RemoveAll(savedWAL))
	if done, total, ok := postgresql.ParseProgress(rewound); !ok || done == 0 || done != total {
		t.Errorf("the last progress line of pg_rewind is %q", rewound)
	}
	if got := string(readBytes(t, a.options.DataDir, "pg_serial/stolon.conf")); got != ownParameters { // protocol.md K49
		t.Errorf("the rewound data has the parameters %q, want %q", got, ownParameters)
	}
	a.start(b.behind("a"))
	a.caughtUp(b)
	if got := a.query("select string_agg(i::text, ',' order by i) from t"); got != "1,3" {
		t.Errorf("rows after the rewind = %s, want 1,3", got)
	}
	s = a.sample()
	if s.Primary || s.TimelineID != 2 || len(s.History) != 1 || wal.LSN(s.History[0].SwitchPoint) > s.Position {
		t.Errorf("Sample after the rewind = %+v", s)
	}
	timelineWithoutReceiver(t, a, b)
}

// A standby that went past the switch point on the old timeline appears to confirm what the new
// primary writes at the same position. The sent position distinguishes the two (protocol.md K5).
func TestDivergedStandbyIsSentNoWAL(t *testing.T) {
	t.Parallel()
	ctx := short(t)
	roles := postgresql.Roles{Superuser: "su", Replication: "repl"}
	a, b, c := newNode(t, "a", roles, "trust"), newNode(t, "b", roles, "trust"), newNode(t, "c", roles, "trust")
	a.initialise(cluster.NewConfig{})
	a.must(a.try(ctx, "create table t (i int)"))
	for _, n := range []*node{b, c} {
		name := map[*node]string{b: "b", c: "c"}[n]
		a.must(a.client.CreateSlot(ctx, conf.SlotName(name)))
		n.must(n.dataDir.BaseBackup(ctx, a.source(false, ""), postgresql.BackupMetadata{}, nil))
		n.start(a.behind(name))
		n.caughtUp(a)
	}
	a.must(a.try(ctx, "insert into t values (1)")) // the fork lies inside a segment
	b.caughtUp(a)
	b.must(b.postmaster.Reload(ctx, b.config(&conf.Recovery{Standby: true, TargetTimeline: "latest"})))
	b.await("cut off", func() bool { return !b.sample().ReceiverUp })
	a.must(a.try(ctx, "insert into t select generate_series(1, 5000)"))
	c.caughtUp(a)

	b.sync = conf.ApplicationName("c")
	b.must(b.postmaster.Reload(ctx, b.config(&conf.Recovery{Standby: true, TargetTimeline: "latest"})))
	b.must(b.postmaster.Promote(ctx))
	b.must(b.postmaster.Reload(ctx, b.config(nil)))
	b.must(b.client.Checkpoint(ctx, false))
	b.must(b.client.CreateSlot(ctx, conf.SlotName("c")))
	c.must(c.postmaster.Reload(ctx, c.config(b.behind("c"))))
	seen := 0
	b.await("asked by the other standby", func() bool {
		s := b.sample()
		for _, row := range s.Standbys {
			seen++
			if fork := wal.LSN(s.History[0].SwitchPoint); row.Sent > fork && row.Flush <= row.Sent {
				t.Errorf("it was sent WAL behind the fork at %s: %+v", fork, row)
			}
		}
		return seen >= 10
	})
	began := time.Now()
	wait, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	err := b.try(wait, "insert into t values (0)")
	t.Logf("a commit for which it is listed: %v after %v", err, time.Since(began))
}

// timelineWithoutReceiver checks that a standby past a timeline switch knows its timeline without a
// WAL receiver.
func timelineWithoutReceiver(t *testing.T, a, b *node) {
	ctx := short(t)
	b.must(b.postmaster.Stop(ctx, postgresql.Fast))
	a.await("receiver lost", func() bool { return !a.sample().ReceiverUp })
	if s := a.sample(); s.TimelineID != 2 {
		t.Errorf("Sample without a receiver = %+v", s)
	}
	a.must(a.postmaster.Stop(ctx, postgresql.Fast))
	if err := a.postmaster.Start(ctx, a.config(nil), false); err == nil {
		t.Error("a standby's data starts as a primary")
	}
	a.start(&conf.Recovery{Standby: true, TargetTimeline: "current"})
	if s := a.sample(); s.TimelineID != 2 || s.Primary || s.ReceiverUp {
		t.Errorf("Sample of a standby of nobody = %+v", s)
	}
	a.must(a.postmaster.Promote(ctx))
	if s := a.sample(); s.TimelineID != 3 || len(s.History) != 2 {
		t.Errorf("Sample after the second promotion = %+v", s)
	}
}

// From PostgreSQL 19 on a checkpoint can write what otherwise only a stop would.
func wantUnloggedTablesWritten(t *testing.T, n *node) {
	t.Helper()
	if harness.MajorVersion(t) < 19 {
		return
	}
	written := func() int {
		count, err := strconv.Atoi(n.query("select buffers_written from pg_stat_checkpointer"))
		n.must(err)
		return count
	}
	ctx := short(t)
	n.must(
		n.try(ctx, "create unlogged table scratch as select repeat('x', 1000) from generate_series(1, 4000)"),
	) // about 500 buffers
	n.must(n.client.Checkpoint(ctx, false))
	before := written()
	n.must(n.client.Checkpoint(ctx, true))
	n.await("an unlogged table written by a checkpoint before a stop", func() bool { return written()-before >= 400 })
	n.must(n.try(ctx, "drop table scratch"))
}

func wantRoles(t *testing.T, n *node, method string) {
	t.Helper()
	var output []string
	for _, e := range n.logs.All() {
		output = append(output, e.Message)
		if e.Message == "replication role created" && e.ContextMap()["role"] != n.roles.Replication {
			t.Errorf("role in the log = %v", e.ContextMap())
		}
	}
	want := []string{"setting roles", "superuser password set", "replication role created"}
	if method == "trust" {
		want = []string{"setting roles", "replication role created"}
	}
	if !slices.Equal(output, want) {
		t.Errorf("told %q, want %q", output, want)
	}
}

// controlData compares with what pg_controldata says.
func controlData(t *testing.T, n *node, l postgresql.DataDirStatus) {
	t.Helper()
	cmd := exec.Command(filepath.Join(n.options.BinDir, "pg_controldata"), n.options.DataDir)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	out, err := cmd.Output()
	n.must(err)
	// PostgreSQL 19 pads positions with zeros.
	said := regexp.MustCompile(`/0+([0-9A-F])`).ReplaceAllString(strings.Join(strings.Fields(string(out)), " "), "/$1")
	for _, want := range []string{
		"Database system identifier: " + l.SystemID,
		"Database cluster state: " + string(l.State),
		"Latest checkpoint location: " + l.Checkpoint.String(),
		fmt.Sprintf("Latest checkpoint's TimeLineID: %d", l.CheckpointTimeline),
	} {
		if !strings.Contains(said, want) {
			t.Errorf("pg_controldata doesn't say %q:\n%s", want, out)
		}
	}
}

func TestFailedStartIsReportedImmediately(t *testing.T) {
	t.Parallel()
	ctx := short(t)
	n := newNode(t, "n", postgresql.Roles{Superuser: "su", Replication: "su"}, "trust")
	n.initialise(cluster.NewConfig{})
	if got := n.logs.FilterMessage("replication role added to superuser").Len(); got != 1 {
		t.Errorf("told %d times of the role", got)
	}
	n.must(n.postmaster.Stop(ctx, postgresql.Immediate))
	n.user = map[string]string{"no_such_parameter": "1"}
	began := time.Now()
	err := n.postmaster.Start(ctx, n.config(nil), false)
	if err == nil || !strings.Contains(err.Error(), "postgres exited unexpectedly") || time.Since(began) > 20*time.Second {
		t.Errorf("Start with an unknown parameter = %v after %v", err, time.Since(began))
	}
	if n.look().Running {
		t.Error("it runs")
	}
	// A port that is in use also fails the start.
	n.user = nil
	port, err := net.Listen("tcp", "127.0.0.1:"+n.options.Port)
	n.must(err)
	if err := n.postmaster.Start(ctx, n.config(nil), false); err == nil {
		t.Error("Start with a port in use succeeds")
	}
	port.Close()
	n.start(nil)
}

// Backends outlive a killed postmaster. One that is executing a statement keeps the shared memory
// attached.
func TestRestartTerminatesOrphanedBackends(t *testing.T) {
	t.Parallel()
	n := newNode(t, "n", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		cmd := exec.Command(filepath.Join(n.options.BinDir, "psql"), "-h", n.options.SocketDir, "-p", n.options.Port,
			"-U", "su", "-c", "do $$ begin for i in 1..2000000000 loop end loop; end $$", "postgres")
		_ = cmd.Run()
	}()
	n.await("busy", func() bool {
		return n.query("select count(*) from pg_stat_activity where state = 'active' and query like 'do $$%'") == "1"
	})
	exited := n.postmaster.Exited()
	n.must(unix.Kill(n.look().PID, unix.SIGKILL))
	<-exited
	began := time.Now()
	n.start(nil)
	if d := time.Since(began); d > 10*time.Second {
		t.Errorf("ready %v after the death", d)
	} else {
		t.Logf("ready %v after the death", d)
	}
	<-done
}

// Calls to a frozen server return at their deadline.
func TestFrozenServerBlocksNoCall(t *testing.T) {
	t.Parallel()
	n := newNode(t, "n", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{})
	n.sample()
	pids := n.serverProcesses()
	for _, pid := range pids {
		n.must(unix.Kill(pid, unix.SIGSTOP))
	}
	resume := func() {
		for _, pid := range pids {
			n.must(unix.Kill(pid, unix.SIGCONT))
		}
	}
	for what, f := range map[string]func(context.Context) error{
		"Sample":     func(ctx context.Context) error { _, err := n.client.Sample(ctx); return err },
		"Slots":      func(ctx context.Context) error { _, err := n.client.Slots(ctx); return err },
		"Show":       func(ctx context.Context) error { _, err := n.client.Show(ctx, "port"); return err },
		"Checkpoint": func(ctx context.Context) error { return n.client.Checkpoint(ctx, true) },
		"Stop":       func(ctx context.Context) error { return n.postmaster.Stop(ctx, postgresql.Fast) },
	} {
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		began := time.Now()
		if err := f(ctx); err == nil || time.Since(began) > 10*time.Second {
			t.Errorf("%s of a stopped server = %v after %v", what, err, time.Since(began))
		}
		cancel()
	}
	if !n.look().Running {
		t.Error("a stopped server doesn't run")
	}
	resume()
	<-n.postmaster.Exited() // by the order above
	n.start(nil)
	n.sample()
}

func (n *node) serverProcesses() []int {
	n.t.Helper()
	pids := []int{n.look().PID}
	out, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pids[0], pids[0]))
	n.must(err)
	for f := range strings.FieldsSeq(string(out)) {
		pid, err := strconv.Atoi(f)
		n.must(err)
		pids = append(pids, pid)
	}
	return pids
}

// A failed base backup leaves the old data in place; a successful one sets it aside.
func TestBaseBackupKeepsOldData(t *testing.T) {
	t.Parallel()
	ctx := short(t)
	roles := postgresql.Roles{Superuser: "su", Replication: "repl"}
	a, b := newNode(t, "a", roles, "trust"), newNode(t, "b", roles, "trust")
	a.initialise(cluster.NewConfig{})
	b.initialise(cluster.NewConfig{})
	if err := b.dataDir.BaseBackup(ctx, a.source(false, ""), postgresql.BackupMetadata{}, nil); err == nil {
		t.Error("BaseBackup over a running instance succeeds")
	}
	b.must(b.postmaster.Stop(ctx, postgresql.Fast))
	old := b.look()
	if err := b.dataDir.BaseBackup(
		ctx,
		a.source(false, "no_such_slot"),
		postgresql.BackupMetadata{},
		nil,
	); err == nil ||
		!strings.Contains(err.Error(), "no_such_slot") {
		t.Errorf("BaseBackup with a slot that isn't there = %v", err)
	}
	if l := b.look(); !reflect.DeepEqual(l, old) {
		t.Errorf("after a copy that failed: %+v, want %+v", l, old)
	}
	done, cancel := context.WithCancel(ctx)
	cancel()
	if err := b.dataDir.BaseBackup(done, a.source(false, ""), postgresql.BackupMetadata{}, nil); err == nil {
		t.Error("BaseBackup with a context that ended succeeds")
	}
	b.must(b.dataDir.BaseBackup(ctx, a.source(false, ""), postgresql.BackupMetadata{ID: "b-1"}, nil))
	// As if the keeper had been killed between the two renames.
	b.must(os.Rename(b.options.DataDir, b.options.DataDir+".new"))
	for _, tt := range []struct {
		note string
		want bool
	}{{"b-0", false}, {"b-1", true}, {"b-1", false}} {
		if done, err := b.dataDir.FinishBaseBackup(tt.note); done != tt.want || err != nil {
			t.Errorf("FinishBaseBackup(%q) = %t, %v, want %t", tt.note, done, err, tt.want)
		}
	}
	l := b.look()
	if l.BackupID != "b-1" || l.SystemID != a.look().SystemID || !l.HasAsides || !l.StandbySignal {
		t.Errorf("after the copy: %+v", l)
	}
	b.must(b.dataDir.DropAside(ctx, "postgres.aside"))
	if b.look().HasAsides {
		t.Error("still there after DropAside")
	}
	names, err := filepath.Glob(b.options.DataDir + ".*")
	if err != nil || len(names) > 0 {
		t.Errorf("left behind: %v", names)
	}
}

func TestStartRepairsPermissionsOfTheData(t *testing.T) {
	t.Parallel()
	n := newNode(t, "open", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{})
	n.must(n.postmaster.Stop(short(t), postgresql.Fast))
	n.must(os.Chmod(n.options.DataDir, 0o770))
	n.start(nil)
}

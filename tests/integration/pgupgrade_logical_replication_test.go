//go:build integration

package integration

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// The procedure in doc/operations/major_upgrade.md; internal/archtest compares them.
var (
	//go:embed testdata/next_spec.sh
	nextSpecScript string
	//go:embed testdata/take.sh
	takeScript string
	//go:embed testdata/replicate.sh
	replicateScript string
	//go:embed testdata/sequences.sh
	sequencesScript string
	//go:embed testdata/settle.sh
	settleScript string
	//go:embed testdata/return.sh
	returnScript string
)

// newerPostgres is the directory of the programs to upgrade to.
func newerPostgres(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("NEWER_PGBIN")
	if dir == "" {
		// Job upgrade runs this.
		t.Skip("./test upgrade runs it")
	}
	return dir
}

// trySteps runs a script of the page for the cluster c, with the uid of the keeper k.
func trySteps(c *harness.Cluster, k *harness.Keeper, script string, more ...string) (string, error) {
	const runuser = `runuser() { "${@:4}"; }` + "\n" // only root may run it, and the test's user owns the data
	cmd := exec.Command("bash", "-c", runuser+script)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(programs.ctl)+":"+os.Getenv("PATH"),
		"new="+os.Getenv("NEWER_PGBIN"), "uid="+k.UID, "su="+harness.Superuser, "repl="+harness.Replication)
	cmd.Env = append(append(cmd.Env, c.Environment()...), more...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// steps is like trySteps for a script that must succeed.
func steps(t *testing.T, c *harness.Cluster, k *harness.Keeper, script string, more ...string) {
	t.Helper()
	if out, err := trySteps(c, k, script, more...); err != nil {
		t.Fatalf("%v\n%s\n%s", err, script, out)
	}
}

// A cutover replaces the keepers of the cluster main with those of next. Each list begins with the master.
type cutover struct {
	t                       *testing.T
	main, next              *harness.Cluster
	publishers, subscribers []*harness.Keeper
	subscription            string
	// to sets the script's connection string of the subscriber, and bin has the subscriber's programs.
	to, bin string
	writer  *harness.Writer
}

func stopSentinelAndKeepers(c *harness.Cluster, keepers []*harness.Keeper) {
	c.Sentinels[0].Stop()
	for _, k := range keepers {
		k.Stop()
	}
}

// startKeepersIn starts keepers, which may have been another cluster's, as those of c.
func startKeepersIn(c *harness.Cluster, bin string, keepers ...*harness.Keeper) {
	for _, k := range keepers {
		k.Flags = []string{
			"--pg-bin-path=" + bin, "--cluster-name=" + c.Name, "--store-endpoints=" + servers.Endpoints(c.Members),
		}
		k.Start()
	}
}

// settle runs settle.sh on the machine of the keeper k.
func (o cutover) settle(k *harness.Keeper) (string, error) {
	return trySteps(o.main, o.subscribers[0], settleScript, o.to, "sub="+o.subscription, "data="+k.DataDir)
}

// exchangeKeepers runs the steps that follow settle.sh.
func (o cutover) exchangeKeepers() {
	stopSentinelAndKeepers(o.next, o.subscribers)
	startKeepersIn(o.main, o.bin, o.subscribers...)
	o.main.Sentinels[0].Start()
}

func (o cutover) complete() {
	o.t.Helper()
	at := time.Now()
	stopSentinelAndKeepers(o.main, o.publishers)
	if out, err := o.settle(o.publishers[0]); err != nil {
		o.t.Fatalf("settle.sh: %v\n%s", err, out)
	}
	o.exchangeKeepers()
	o.writer.AwaitRowsSince(o.t, 4*waitTimeout, time.Now(), 20)
	o.t.Logf("at the cutover %q clients waited for %s", o.subscription, o.writer.Gap(at).Round(100*time.Millisecond))
}

func (o cutover) wantRefusal(k *harness.Keeper, reason string) {
	o.t.Helper()
	before := o.main.Data().Cluster.UID
	if out, err := o.settle(k); err == nil || !strings.Contains(out, reason) {
		o.t.Fatalf("settle.sh has ended with %v, want a refusal with %q:\n%s", err, reason, out)
	}
	if o.main.Data().Cluster.UID != before {
		o.t.Fatal("settle.sh has replaced the cluster despite its refusal")
	}
}

// restartCluster starts a stopped cluster as the page says for a refusal.
func restartCluster(c *harness.Cluster, keepers []*harness.Keeper) {
	keepers[0].Start()
	c.Sentinels[0].Start()
	keepers[0].SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	for _, k := range keepers[1:] {
		k.Start()
	}
}

// awaitReplication waits until clients are served, and both databases have received what was written until then.
func (o cutover) awaitReplication() {
	o.t.Helper()
	o.writer.AwaitRowsSince(o.t, 4*waitTimeout, time.Now(), 5)
	o.subscribers[0].SQL().With("dbname=second").AwaitQuery(4*waitTimeout,
		"select bool_and(srsubstate = 'r') from pg_subscription_rel", "true")
	publisher := o.publishers[0].SQL()
	publisher.AwaitQuery(4*waitTimeout, "select count(*) from pg_replication_slots where active and "+
		"confirmed_flush_lsn >= '"+publisher.Query("select pg_current_wal_flush_lsn()::text")+"'", "2")
}

// checkRefusals attempts the cutover with each kind of incomplete replication, and repairs that afterwards.
func (o cutover) checkRefusals() {
	master := o.publishers[0]
	publisher, subscriber := master.SQL().With("dbname=second"), o.subscribers[0].SQL().With("dbname=second")
	onBoth := func(statement string) {
		publisher.Query(statement)
		subscriber.Query(statement)
	}
	attempt := func(reason string) {
		o.t.Helper()
		stopSentinelAndKeepers(o.main, o.publishers)
		o.wantRefusal(master, reason)
		restartCluster(o.main, o.publishers)
	}
	alter, table := "alter subscription "+o.subscription, "added_"+o.subscription
	const unapplied = "database second has changes that have not arrived"

	o.awaitReplication()
	subscriber.Query(alter + " disable")
	publisher.Query("insert into attempts values ('disabled')")
	attempt("database second has tables that are not replicated")
	subscriber.Query(alter + " enable")

	// The worker runs until the end, but doesn't apply the last commit.
	o.awaitReplication()
	o.wantRefusal(master, "postmaster.pid")
	session := subscriber.Session()
	session("begin; lock table attempts")
	publisher.Query("insert into attempts values ('blocked')")
	attempt(unapplied)
	session("rollback")

	// A table is not subscribed, and then its first copy fails.
	o.awaitReplication()
	onBoth("create table " + table + " (n int)")
	publisher.Query("insert into " + table + " values (1)")
	attempt(table)
	o.awaitReplication()
	subscriber.Query("alter table " + table + " add constraint fails check (false)")
	subscriber.Query(alter + " refresh publication")
	attempt(table)
	subscriber.Query("alter table " + table + " drop constraint fails")

	// A database is missing, and then has no subscription.
	o.awaitReplication()
	publisher.Query(`create database "it's new"`)
	master.SQL().With(`dbname='it\'s new'`).Query("create table forgotten as select 1")
	stopSentinelAndKeepers(o.main, o.publishers)
	o.wantRefusal(master, `"it's new" does not exist`)
	subscriber.Query(`create database "it's new"`)
	o.wantRefusal(master, "forgotten")
	for _, standby := range o.publishers[1:] {
		o.wantRefusal(standby, "is not that of the master")
	}
	restartCluster(o.main, o.publishers)
	onBoth(`drop database "it's new" with (force)`)

	// The worker fails repeatedly from the last commit on, and the reader ignores the refusal.
	o.awaitReplication()
	subscriber.Query("alter table attempts add constraint fails check (false) not valid")
	publisher.Query("insert into attempts values ('failing')")
	stopSentinelAndKeepers(o.main, o.publishers)
	o.wantRefusal(master, unapplied)
	o.checkExchangeAfterRefusal()
	subscriber.Query("alter table attempts drop constraint fails")
	o.awaitReplication()
}

// checkExchangeAfterRefusal checks that the subscribers serve no clients, and returns them to their own cluster.
func (o cutover) checkExchangeAfterRefusal() {
	o.exchangeKeepers()
	o.main.AwaitData(4*waitTimeout, "the master has failed, and is not replaced", func(cd *cluster.ClusterData) bool {
		return cd.Keepers[o.subscribers[0].UID] != nil && cd.DBOf(o.subscribers[0].UID) == nil &&
			cd.Master().Spec.KeeperUID == o.publishers[0].UID && !cd.Master().Status.Healthy
	})

	stopSentinelAndKeepers(o.main, o.subscribers)
	restartCluster(o.main, o.publishers)
	startKeepersIn(o.next, o.bin, o.subscribers[0])
	o.next.Sentinels[0].Start()
	o.subscribers[0].SQL().AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	startKeepersIn(o.next, o.bin, o.subscribers[1:]...)
}

// startNext starts the cluster next, with the spec that the page derives from that of c.
func startNext(t *testing.T, c *harness.Cluster) (next *harness.Cluster, master, standby *harness.Keeper) {
	t.Helper()
	spec := filepath.Join(c.Dir, "next.json")
	derive := regexp.MustCompile(`stolonctl spec [^>]*>`).FindString(nextSpecScript) // the rest needs an installation
	steps(t, c, c.Keepers[0], derive+spec)

	next = harness.New(t)
	next.AddSentinel(spec).Start()
	next.AddKeeper() // its uid is taken in the first cluster
	master, standby = next.AddKeeper(), next.AddKeeper()
	for _, k := range []*harness.Keeper{master, standby} {
		k.Flags = []string{"--pg-bin-path=" + newerPostgres(t)}
		k.Start()
	}
	next.AwaitHealthy(4*waitTimeout, 2)
	if m, _ := next.Roles(); m != master {
		master, standby = standby, master
	}
	return next, master, standby
}

// superuserConninfo returns a function that builds the connection string of a keeper's instance for the scripts.
func superuserConninfo(t *testing.T, c *harness.Cluster) func(*harness.Keeper) string {
	t.Helper()
	passfile := filepath.Join(c.Dir, "upgrade.pgpass")
	escaped := strings.NewReplacer(`\`, `\\`, ":", `\:`).Replace(harness.SuperuserPassword)
	if err := os.WriteFile(passfile, []byte("*:*:*:*:"+escaped+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return func(k *harness.Keeper) string {
		return "host=127.0.0.1 port=" + k.Port + " user=" + harness.Superuser + " dbname=postgres passfile=" + passfile
	}
}

// A keeper of next that has missed a row must not serve clients without it, whether it is promoted or is named by
// mistake.
func TestMajorUpgradeCutoverWithStaleKeeper(t *testing.T) {
	t.Parallel()
	newerPostgres(t)
	logical := harness.Parameters(map[string]string{"wal_level": "logical"})
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: defaults(harness.Spec{"pgParameters": logical})})
	older := c.Keepers[0]
	older.SQL().Query("create table notes (at text)")
	next, first, second := startNext(t, c)
	conninfo := superuserConninfo(t, c)
	steps(t, c, first, replicateScript, "from="+conninfo(older), "to="+conninfo(first))
	second.SQL().AwaitQuery(4*waitTimeout, "select srsubstate::text from pg_subscription_rel", "r")

	second.Stop()
	older.SQL().Query("insert into notes values ('missed')")
	older.SQL().AwaitQuery(4*waitTimeout, "select count(*) from pg_replication_slots where confirmed_flush_lsn >= '"+
		older.SQL().Query("select pg_current_wal_flush_lsn()::text")+"'", "1")
	first.Stop()
	second.Start()
	second.SQL().AwaitQuery(4*waitTimeout, "select pg_is_in_recovery()", "false")
	older.SQL().Query("insert into notes values ('after')")
	second.SQL().AwaitQuery(4*waitTimeout, "select at from notes", "after")

	there := cutover{t: t, main: c, next: next, subscription: "there", to: "to=" + conninfo(second)}
	stopSentinelAndKeepers(c, c.Keepers)
	there.subscribers = []*harness.Keeper{first}
	there.wantRefusal(older, "the subscriber's keeper is "+second.UID)
	there.subscribers = []*harness.Keeper{second}
	there.wantRefusal(older, "its timeline is now 00000002")

	// This is how the page accepts a switchover.
	second.SQL().Query("COMMENT ON SUBSCRIPTION there IS '00000002'")
	if out, err := there.settle(older); err != nil {
		t.Fatalf("settle.sh: %v\n%s", err, out)
	}
}

const majorVersion = "select current_setting('server_version_num')::int / 10000"

// By logical replication to a second cluster, whose keepers take the place of the first
// one's, and back without losing what was written in between. Both cutovers are refused while rows are missing.
func TestMajorUpgradeByLogicalReplication(t *testing.T) {
	t.Parallel()
	newer := newerPostgres(t)
	logical := harness.Parameters(map[string]string{
		"wal_level": "logical", "wal_retrieve_retry_interval": "500ms",
		"wal_sender_timeout": "10s", // a blocked subscriber delays its publisher's shutdown for that long
	})
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: defaults(harness.Spec{"pgParameters": logical})})
	p := c.AddProxy()
	p.Flags = []string{"--hold-timeout=10m"}
	p.Start()
	older := c.Keepers[0]
	c.AwaitRoute(waitTimeout, older)
	before := p.SQL().Query(majorVersion)
	p.SQL().Query("create table numbered (n serial primary key, at text)")
	p.SQL().Query("insert into numbered (at) values ('before')")
	w := harness.StartWriter(p.SQL())
	w.Throttle(10 * time.Millisecond)
	w.AwaitRows(t, waitTimeout, 20)

	next, newMaster, newStandby := startNext(t, c)
	conninfo := superuserConninfo(t, c)
	from, to := "from="+conninfo(older), "to="+conninfo(newMaster)
	steps(t, c, newMaster, replicateScript, from, to)
	newMaster.SQL().AwaitQuery(4*waitTimeout,
		"select count(*) > 0 and bool_and(srsubstate = 'r') from pg_subscription_rel", "true")

	// A second database needs slots of its own. The roles exist by now.
	const second = " dbname=second"
	older.SQL().Query("create database second")
	newMaster.SQL().Query("create database second")
	older.SQL().With(second).Query("create table notes as select 'before' as at; create table attempts (kind text)")
	withoutRoles := regexp.MustCompile(`.*pg_dumpall.*`).ReplaceAllString(replicateScript, "")
	steps(t, c, newMaster, withoutRoles, from+second, to+second)

	oldKeepers, newKeepers := []*harness.Keeper{older}, []*harness.Keeper{newMaster, newStandby}
	there := cutover{
		t: t, main: c, next: next, writer: w,
		publishers: oldKeepers, subscribers: newKeepers, subscription: "there", to: to, bin: newer,
	}
	there.checkRefusals()
	c.Patch(`{"pgParameters": {"archive_mode": "on", "archive_command": "true"}}`)
	steps(t, c, newMaster, sequencesScript, from, to)
	there.complete()
	if got := p.SQL().Query("show archive_mode"); got != "off" {
		t.Errorf("archive_mode of the new version is %s, want off", got)
	}
	if now := p.SQL().Query(majorVersion); now == before {
		t.Errorf("PostgreSQL is %s, as before", now)
	}
	if lost := w.Lost(p.SQL()); len(lost) > 0 {
		t.Errorf("of %d acknowledged rows %d are lost: %v", w.Acked(), len(lost), lost)
	}
	p.SQL().Query("insert into numbered (at) values ('after')")
	p.SQL().With(second).Query("insert into notes values ('after')")
	newStandby.AwaitLog(4*waitTimeout, 0, "rejoined with the existing data")

	// The old one follows as a cluster of its own, and takes over again.
	steps(t, next, older, takeScript)
	startKeepersIn(next, harness.PGBin(), older)
	next.Sentinels[0].Start()
	awaitNormal(next, "")
	steps(t, next, older, returnScript, from, to)
	older.SQL().AwaitQuery(4*waitTimeout, "select string_agg(at, ',' order by n) from numbered", "before,after")
	steps(t, next, older, returnScript, from+second, to+second)
	older.SQL().With(second).AwaitQuery(4*waitTimeout, "select at from notes order by at desc", "before\nafter")
	back := cutover{
		t: t, main: c, next: next, writer: w,
		publishers: newKeepers, subscribers: oldKeepers, subscription: "back",
		to: "to=" + conninfo(older), bin: harness.PGBin(),
	}
	back.checkRefusals()
	steps(t, next, older, sequencesScript, "from="+conninfo(newMaster), back.to)
	back.complete()
	p.SQL().With(second).AwaitQuery(waitTimeout, "select count(*) from attempts, added_there, added_back", "6")
	p.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_replication_slots where slot_type = 'logical'", "0")
	if now := p.SQL().Query(majorVersion); now != before {
		t.Errorf("back again PostgreSQL is %s, not %s", now, before)
	}
	w.WantAll(t, p.SQL())
}

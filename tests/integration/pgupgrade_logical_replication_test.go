//go:build integration

package integration

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// logicalPage is the page whose commands these tests run.
const logicalPage = "doc/operations/logical_upgrade.md"

// loadClusterEnv is the line with which the pages let stolonctl find the store. The tests set its variables instead.
const loadClusterEnv = "set -a && . /etc/stolon/cluster.env && set +a\n"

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

// trySteps runs commands of the pages for the cluster c, with the variables in env. If the test upgrades, the new
// version's programs come first in PATH.
func trySteps(c *harness.Cluster, commands string, env ...string) (string, error) {
	// Only root may run runuser, and the test's user owns the data.
	const runuser = `runuser() { "${@:4}"; }; export -f runuser` + "\n"
	cmd := exec.Command("bash", "-e", "-o", "pipefail", "-c", runuser+commands)
	postgres := cmp.Or(os.Getenv("NEWER_PGBIN"), harness.PGBin())
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(programs.ctl)+":"+postgres+":"+os.Getenv("PATH"))
	cmd.Env = append(append(cmd.Env, c.Environment()...), env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// steps is like trySteps for commands that must succeed.
func steps(t *testing.T, c *harness.Cluster, commands string, env ...string) {
	t.Helper()
	if out, err := trySteps(c, commands, env...); err != nil {
		t.Fatalf("%v\n%s\n%s", err, commands, out)
	}
}

// startReplication copies the roles, and subscribes to the database postgres, which both masters have already.
func startReplication(t *testing.T, c *harness.Cluster, masters []string) {
	t.Helper()
	removeAttributeVersions(t, c.Keepers[0].SQL())
	steps(t, c, documented(t, logicalPage, "copy-roles",
		"postgres replication", harness.Superuser+" "+harness.Replication), masters...)
	steps(t, c, documented(t, logicalPage, "/replicate ",
		`psql "$new" -c 'create database shop owner shop'`, "", "shop", "postgres"), masters...)
}

// A cutover replaces the keepers of the cluster main with those of next. Each list begins with the master.
type cutover struct {
	t                       *testing.T
	main, next              *harness.Cluster
	publishers, subscribers []*harness.Keeper
	subscription            string
	// masters sets the connection strings "old" and "new".
	masters []string
	// bin has the subscriber's programs.
	bin    string
	writer *harness.Writer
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

// runScript runs cut-over on the machine of the keeper k.
func (o cutover) runScript(k *harness.Keeper) (string, error) {
	o.t.Helper()
	uid := o.subscribers[0].UID
	commands := documented(o.t, logicalPage, "cut-over there", "/var/lib/stolon", k.DataDir, "db2_next", uid)
	if o.subscription == "back" {
		commands = documented(o.t, logicalPage, "cut-over back", "/srv/next", k.DataDir, "db1", uid)
	}
	return trySteps(o.main, commands, o.masters...)
}

// exchangeKeepers runs the steps that follow cut-over.
func (o cutover) exchangeKeepers() {
	stopSentinelAndKeepers(o.next, o.subscribers)
	startKeepersIn(o.main, o.bin, o.subscribers...)
	o.main.Sentinels[0].Start()
}

func (o cutover) complete() {
	o.t.Helper()
	at := time.Now()
	stopSentinelAndKeepers(o.main, o.publishers)
	if out, err := o.runScript(o.publishers[0]); err != nil {
		o.t.Fatalf("cut-over: %v\n%s", err, out)
	}
	o.exchangeKeepers()
	o.writer.AwaitRowsSince(o.t, 4*waitTimeout, time.Now(), 20)
	o.t.Logf("at the cutover %q clients waited for %s", o.subscription, o.writer.Gap(at).Round(100*time.Millisecond))
}

func (o cutover) wantRefusal(k *harness.Keeper, reason string) {
	o.t.Helper()
	before := o.main.Data().Cluster.UID
	if out, err := o.runScript(k); err == nil || !strings.Contains(out, reason) {
		o.t.Fatalf("cut-over has ended with %v, want a refusal with %q:\n%s", err, reason, out)
	}
	if o.main.Data().Cluster.UID != before {
		o.t.Fatal("cut-over has replaced the cluster despite its refusal")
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
	// The other commands of the block need an installation.
	steps(t, c, documented(t, logicalPage, "next-spec",
		loadClusterEnv+"/usr/share/stolon/etcd-roles stolon/cluster/next\n", "",
		"stolonctl --cluster-name next init --yes --if-not-exists --file /root/next.json\n", "",
		"/root/next.json", spec))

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

// connectionStrings returns the variables "old" and "new" of the pages, for these two masters.
func connectionStrings(t *testing.T, c *harness.Cluster, older, newer *harness.Keeper) []string {
	t.Helper()
	passfile := filepath.Join(c.Dir, "upgrade.pgpass")
	escaped := strings.NewReplacer(`\`, `\\`, ":", `\:`).Replace(harness.SuperuserPassword)
	if err := os.WriteFile(passfile, []byte("*:*:*:*:"+escaped+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	login := " host=127.0.0.1 user=" + harness.Superuser + " dbname=postgres passfile=" + passfile
	return []string{"old=port=" + older.Port + login, "new=port=" + newer.Port + login}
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
	next.Patch(`{"synchronousReplication": false}`) // otherwise a standby that has missed a row is not elected
	startReplication(t, c, connectionStrings(t, c, older, first))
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

	there := cutover{t: t, main: c, next: next, subscription: "there", masters: connectionStrings(t, c, older, second)}
	stopSentinelAndKeepers(c, c.Keepers)
	there.subscribers = []*harness.Keeper{first}
	there.wantRefusal(older, "the subscriber's keeper is "+second.UID)
	there.subscribers = []*harness.Keeper{second}
	there.wantRefusal(older, "its timeline is now 00000002")

	// This is how the page accepts a switchover.
	second.SQL().Query("COMMENT ON SUBSCRIPTION there IS '00000002'")
	if out, err := there.runScript(older); err != nil {
		t.Fatalf("cut-over: %v\n%s", err, out)
	}
}

// After the cutover, a keeper with the old uid and data directory replaces one of next, as the playbook requires.
func TestMajorUpgradeByLogicalReplicationIsFinished(t *testing.T) {
	t.Parallel()
	newer := newerPostgres(t)
	logical := harness.Parameters(map[string]string{"wal_level": "logical"})
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: defaults(harness.Spec{"pgParameters": logical})})
	c.AddProxy().Start()
	older := c.Keepers[0]
	older.SQL().Query("create table notes as select 'before' as at")
	older.SQL().Query("create sequence tickets; create sequence short maxvalue 6")
	next, master, standby := startNext(t, c)
	masters := connectionStrings(t, c, older, master)
	startReplication(t, c, masters)
	master.SQL().AwaitQuery(4*waitTimeout, "select srsubstate::text from pg_subscription_rel", "r")

	advance := func(arguments string) string {
		return documented(t, logicalPage, `advance-sequences "$old"`, "shop", arguments)
	}
	if out, err := trySteps(c, advance("postgres"), masters...); err == nil || !strings.Contains(out, "out of bounds") {
		t.Fatalf("advance-sequences has ended with %v, want an error for the short sequence:\n%s", err, out)
	}
	steps(t, c, advance("postgres short"), masters...)
	there := cutover{
		t: t, main: c, next: next, subscribers: []*harness.Keeper{master, standby}, subscription: "there",
		masters: masters, bin: newer,
	}
	stopSentinelAndKeepers(c, c.Keepers)
	if out, err := there.runScript(older); err != nil {
		t.Fatalf("cut-over: %v\n%s", err, out)
	}
	there.exchangeKeepers()
	const wait = "stolonctl wait --timeout 2m" // c.AwaitHealthy doesn't know the keepers of next
	steps(t, c, wait)

	steps(t, c, documented(t, logicalPage, "restart --pending --in-place"), "archive=true")
	master.SQL().AwaitQuery(waitTimeout, "select current_setting('archive_mode'), count(*) from pg_replication_slots "+
		"where slot_type = 'logical'", "always|1")
	steps(t, c, wait)

	steps(t, c, documented(t, logicalPage, "drop publication back", "shop", "postgres"), masters...)
	master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_replication_slots where slot_type = 'logical'", "0")

	// The test stops and starts the keepers in place of systemctl.
	etc := t.TempDir()
	steps(t, c, "cd "+etc+"; touch keeper-old.env proxy.env backup.env pgbackrest.conf\n"+
		"echo STKEEPER_UID="+standby.UID+" >keeper-new.env")
	standby.Stop()
	steps(t, c, "systemctl() { :; }\n"+documented(t, logicalPage, "removekeeper",
		"/etc/stolon", etc, "/etc", etc, "/var/lib/stolon", older.DataDir, "stolonctl wait --timeout 0\n", ""))
	if _, err := os.Stat(older.PGDir()); err == nil {
		t.Fatal("the old data has not been deleted")
	}
	startKeepersIn(c, newer, older)
	older.SQL().AwaitQuery(4*waitTimeout, "select pg_is_in_recovery(), at, last_value from notes, tickets",
		"true|before|10001")
	steps(t, c, wait)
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
	p.SQL().Query("create role second")
	p.SQL().Query("create table numbered (n serial primary key, at text)")
	p.SQL().Query("insert into numbered (at) values ('before')")
	w := harness.StartWriter(p.SQL())
	w.Throttle(10 * time.Millisecond)
	w.AwaitRows(t, waitTimeout, 20)

	next, newMaster, newStandby := startNext(t, c)
	masters := connectionStrings(t, c, older, newMaster)
	startReplication(t, c, masters)
	newMaster.SQL().AwaitQuery(4*waitTimeout,
		"select count(*) > 0 and bool_and(srsubstate = 'r') from pg_subscription_rel", "true")

	// A second database needs slots of its own. Its owner has been copied with the roles.
	const second = " dbname=second"
	older.SQL().Query("create database second")
	older.SQL().With(second).Query("create table notes as select 'before' as at; create table attempts (kind text)")
	removeAttributeVersions(t, older.SQL().With(second))
	steps(t, c, documented(t, logicalPage, "/replicate ", "shop", "second"), masters...)
	steps(t, c, documented(t, logicalPage, "vacuumdb", "shop", "second"), masters...)

	oldKeepers, newKeepers := []*harness.Keeper{older}, []*harness.Keeper{newMaster, newStandby}
	there := cutover{
		t: t, main: c, next: next, writer: w,
		publishers: oldKeepers, subscribers: newKeepers, subscription: "there", masters: masters, bin: newer,
	}
	there.checkRefusals()
	c.Patch(`{"pgParameters": {"archive_mode": "on", "archive_command": "true"}}`)
	steps(t, c, documented(t, logicalPage, `advance-sequences "$old"`, "shop", "postgres"), masters...)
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
	steps(t, next, documented(t, logicalPage, "existingConfig",
		loadClusterEnv, "", "--cluster-name next ", "", "db1", older.UID))
	startKeepersIn(next, harness.PGBin(), older)
	next.Sentinels[0].Start()
	awaitNormal(next, "")
	steps(t, next, documented(t, logicalPage, "replicate-back", "shop", "postgres"), masters...)
	older.SQL().AwaitQuery(4*waitTimeout, "select string_agg(at, ',' order by n) from numbered", "before,after")
	steps(t, next, documented(t, logicalPage, "replicate-back", "shop", "second"), masters...)
	older.SQL().With(second).AwaitQuery(4*waitTimeout, "select at from notes order by at desc", "before\nafter")
	back := cutover{
		t: t, main: c, next: next, writer: w,
		publishers: newKeepers, subscribers: oldKeepers, subscription: "back",
		masters: masters, bin: harness.PGBin(),
	}
	back.checkRefusals()
	steps(t, next, documented(t, logicalPage, `advance-sequences "$new"`, "shop", "postgres"), masters...)
	back.complete()
	p.SQL().With(second).AwaitQuery(waitTimeout, "select count(*) from attempts, added_there, added_back", "6")
	p.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_replication_slots where slot_type = 'logical'", "0")
	if now := p.SQL().Query(majorVersion); now != before {
		t.Errorf("back again PostgreSQL is %s, not %s", now, before)
	}
	w.WantAll(t, p.SQL())
}

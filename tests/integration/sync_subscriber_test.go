//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
)

// A subscriber is a synchronous cluster of two keepers whose table rows is filled by an outside publisher.
type subscriber struct {
	scenario
	publisher       *node
	master, standby *harness.Keeper
}

// startSubscriber creates the subscription with these options, and returns when it has applied the row 0.
func startSubscriber(t *testing.T, options string) subscriber {
	t.Parallel()
	// The publisher asks for a confirmation after half of wal_sender_timeout.
	publisher := newGuardedNode(t, "publisher", map[string]string{
		"wal_level": "logical", "wal_sender_timeout": "20s", "logical_decoding_work_mem": "64kB",
	})
	publisher.query("create publication everything for all tables")

	c := scenario{harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": true, "minSynchronousStandbys": 1,
		"pgParameters": harness.Parameters(map[string]string{
			"wal_receiver_status_interval": "1s", "wal_retrieve_retry_interval": "500ms",
		}),
	})}), t}
	c.AwaitSynchronous(waitTimeout)
	c.sql(makeTable)
	c.sql(fmt.Sprintf(`create subscription outside connection 'host=127.0.0.1 port=%s user=su dbname=postgres'
		publication everything with (copy_data = false %s)`, publisher.options.Port, options))

	s := subscriber{scenario: c, publisher: publisher}
	s.master, s.standby = pair(c.Cluster)
	s.publish(0, 0)
	s.awaitConfirmed()
	c.awaitRows(s.standby, "0")
	return s
}

// publish commits each of the rows in a transaction of its own.
func (s subscriber) publish(first, last int) {
	s.publisher.query(fmt.Sprintf("do 'begin for i in %d..%d loop insert into rows values (i); commit; end loop; end'",
		first, last))
}

// killStandby returns when the standby's WAL receiver has exited too.
func (s subscriber) killStandby() {
	s.t.Helper()
	s.standby.KillBoth()
	s.master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_replication", "0")
}

// awaitConfirmed waits until the subscription has confirmed all that was published.
func (s subscriber) awaitConfirmed() {
	s.t.Helper()
	end := s.publisher.query("select pg_current_wal_lsn()")
	s.publisher.await("all is confirmed", func() bool {
		return s.publisher.query("select confirmed_flush_lsn >= '"+end+"' from pg_replication_slots") == "true"
	})
}

// awaitWaitingWorker waits until a worker other than the process old waits for the standby, and returns its process ID.
func (s subscriber) awaitWaitingWorker(old string) (pid string) {
	s.t.Helper()
	harness.Await(s.t, waitTimeout, "the worker waits for the standby", func() (string, bool) {
		pid, _ = s.master.SQL().Try(waitTimeout, "select pid from pg_stat_get_activity(null) where wait_event = 'SyncRep' "+
			"and backend_type like 'logical replication%'")
		return pid, pid != "" && pid != old
	})
	return pid
}

// failOver ends the master, starts the standby, and checks that this gets the rows up to last.
func (s subscriber) failOver(last int) {
	s.t.Helper()
	s.master.Kill()
	s.master.KillAllOfPostgres()
	s.standby.Start()
	s.AwaitMaster(waitTimeout, s.standby)
	s.Patch(`{"minSynchronousStandbys": 0}`)
	s.publish(last+1, last+1)
	s.standby.SQL().AwaitQuery(waitTimeout, "select max(n) from rows", fmt.Sprint(last+1))
	if got, want := s.standby.SQL().Query("select count(*) from rows"), fmt.Sprint(last+2); got != want {
		s.t.Errorf("the subscriber has %s of %s rows", got, want)
	}
}

func TestSubscriptionWithItsDefaultsLosesNoRowInAFailover(t *testing.T) {
	s := startSubscriber(t, "")
	s.killStandby()
	s.publish(1, 20)
	s.awaitWaitingWorker("")
	s.failOver(20)
}

// Before PostgreSQL 16, a worker with a backlog doesn't read a new configuration. The guard would then flush each
// commit in case a standby has been listed.
func TestSubscriptionWithABacklogReadsTheConfiguration(t *testing.T) {
	t.Parallel()
	publisher := newGuardedNode(t, "publisher", map[string]string{"wal_level": "logical"})
	publisher.query("create publication everything for all tables")
	n := newGuardedNode(t, "subscriber", map[string]string{"work_mem": "1MB"})
	n.query(`alter table rows add applied_with text default current_setting('work_mem');
		create function slow_down() returns trigger language plpgsql as 'begin perform pg_sleep(0.02); return new; end';
		create trigger slow_down before insert on rows for each row execute function slow_down();
		alter table rows enable always trigger slow_down`)
	n.query(fmt.Sprintf(`create subscription outside connection 'host=127.0.0.1 port=%s user=su dbname=postgres'
		publication everything with (copy_data = false)`, publisher.options.Port))

	subscriber{publisher: publisher}.publish(1, 10_000) // for more than three minutes
	n.await("the worker has a backlog", func() bool { return n.query("select count(*) > 5 from rows") == "true" })
	n.user["work_mem"] = "2MB"
	n.must(n.postmaster.Reload(short(t), n.config(nil)))
	n.await("the worker has the new configuration", func() bool {
		return n.query("select exists (select from rows where applied_with = '2MB')") == "true"
	})
}

func TestLocalSubscriptionConfirmsWithoutAStandby(t *testing.T) {
	s := startSubscriber(t, ", synchronous_commit = local")
	s.killStandby()
	s.publish(1, 20)
	s.awaitConfirmed()
}

// A new worker continues after the last commit of the previous one, which only the master has.
func TestRestartedSubscriptionConfirmsNothingThatTheStandbyLacks(t *testing.T) {
	s := startSubscriber(t, ", synchronous_commit = on")
	s.killStandby()
	s.publish(1, 1)
	first := s.awaitWaitingWorker("")
	s.master.SQL().Query("select pg_terminate_backend(" + first + ")")
	second := s.awaitWaitingWorker(first)

	s.master.Restart()
	s.awaitWaitingWorker(second)
	s.failOver(1)
}

func TestOrphanedSubscriptionWorkerConfirmsNoBacklog(t *testing.T) {
	s := startSubscriber(t, ", synchronous_commit = on")
	s.killStandby()
	s.publish(1, 500)
	s.awaitWaitingWorker("")

	s.master.KillBoth()
	s.publisher.await("the worker has disconnected", func() bool {
		return s.publisher.query("select active from pg_replication_slots") == "false"
	})
	s.failOver(500)
}

// The leader confirms a streamed transaction as soon as its parallel apply worker has returned from the commit.
func TestTerminatedParallelApplyWorkerLosesNoRow(t *testing.T) {
	if harness.MajorVersion(t) < 16 {
		// Job pg17 runs this.
		t.Skip("transactions are applied in parallel from PostgreSQL 16 on")
	}
	s := startSubscriber(t, ", streaming = parallel")
	s.killStandby()
	s.publisher.query("insert into rows select generate_series(1, 5000)")
	parallel := s.awaitWaitingWorker("")
	s.master.SQL().AwaitQuery(waitTimeout, "select backend_type from pg_stat_get_activity("+parallel+")",
		"logical replication parallel worker")

	s.master.SQL().Query("select pg_terminate_backend(" + parallel + ")")
	s.awaitWaitingWorker(parallel)
	s.failOver(5000)
}

// The commit guard can't make pglogical's workers wait, so status must not promise that their rows are safe.
func TestStatusPromisesNothingForPglogical(t *testing.T) {
	t.Parallel()
	if installedLibraries(t, "pglogical") == "" {
		// Job all runs this.
		t.Skip("pglogical is not installed for this version of PostgreSQL")
	}
	parameters := map[string]string{"wal_level": "logical", "shared_preload_libraries": "pglogical"}
	provider := newGuardedNode(t, "provider", parameters)
	providerDSN := "host=127.0.0.1 user=su dbname=postgres port=" + provider.options.Port
	provider.query("create extension pglogical; select pglogical.create_node('provider', '" + providerDSN + "')")

	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1,
		Spec: harness.FastSpec(harness.Spec{"pgParameters": harness.Parameters(parameters)})})
	awaitPromise := func(text string) {
		harness.Await(t, waitTimeout, "status says: "+text, func() (string, bool) {
			out := c.Ctl("status", "--format", "json-v2")
			return out, strings.Contains(out, text)
		})
	}
	client := c.Proxies[0].SQL()
	client.Query("create extension pglogical; select pglogical.create_node('subscriber', $$" + client.ConnInfo() + "$$)")
	awaitPromise("No acknowledged commit is lost")

	client.Query("select pglogical.create_subscription('outside', '" + providerDSN + "', synchronize_data := false)")
	master, _ := c.Roles()
	master.Kill() // its next process checks the instance at once
	master.Start()
	awaitPromise("Rows that pglogical has applied may be lost")
}

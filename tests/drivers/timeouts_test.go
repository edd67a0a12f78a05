//go:build integration

package drivers

import (
	_ "embed"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
	"stolon/tests/lib/servers"
)

// The applications take a URL and the names of cases, and run each case in a session with that application_name. The
// session inserts the row "before:NAME", waits for the end of the standard input, and inserts the row "NAME" in the
// same way. It prints each result for outcomes.record.
var (
	//go:embed testdata/timeouts.py
	pythonApplication string
	//go:embed testdata/Timeouts.java
	javaApplication string
)

// An effect is what a timeout does to a commit that waits for a standby.
type effect string

const (
	reportsError effect = "reports an error"
	keepsWaiting effect = "doesn't end the wait"
)

// timeoutCases returns the effects that doc/getting-started/applications.md describes, by DRIVER/TIMEOUT/MODE.
func timeoutCases(major int) map[string]effect {
	cases := map[string]effect{
		"pgx/context/retry":                      reportsError,
		"pgx/statement_timeout/procedure":        keepsWaiting,
		"pgx-simple/statement_timeout/procedure": keepsWaiting,
	}
	add := func(name string, autocommit, transaction effect) {
		cases[name+"/autocommit"] = autocommit
		cases[name+"/transaction"] = transaction
	}

	for _, givesUp := range []string{
		"pgx/context", "pgx-simple/context", "pgx-sql/context", "psycopg-async/asyncio",
		"asyncpg/asyncio", "asyncpg/command_timeout", "jdbc/setNetworkTimeout", "jdbc/socketTimeout",
	} {
		add(givesUp, reportsError, reportsError)
	}
	// Without the commit guard, these report success.
	for _, onlyCancels := range []string{
		"pq/context", "pgx/cancel", "pgx-sql/cancel", "psycopg/cancel", "psycopg2/cancel", "jdbc/setQueryTimeout",
	} {
		add(onlyCancels, keepsWaiting, keepsWaiting)
	}

	for _, driver := range []string{"pgx", "pgx-simple"} {
		add(driver+"/statement_timeout", keepsWaiting, keepsWaiting)
		if major >= 17 {
			add(driver+"/transaction_timeout", keepsWaiting, keepsWaiting)
			cases[driver+"/transaction_timeout/procedure"] = keepsWaiting
		}
	}
	return cases
}

// The master's host, with a proxy and the applications, is partitioned from all other hosts. Every client's timeout
// then expires while its commit waits for the standby, which is promoted without these commits.
func TestNoTimeoutLosesACommit(t *testing.T) {
	c, host, partition := startWithProxyOnMaster(t)
	master, _ := c.Roles()
	proxy := c.Proxies[0].SQL()
	proxy.Query("create table transactions (id text primary key)")
	proxy.Query(`create procedure insert_and_commit(id text) language plpgsql
		as 'begin insert into transactions values (id); commit; end'`)
	throughProxy := proxy.Session()
	throughProxy("select")

	cases := timeoutCases(harness.MajorVersion(t))
	names := slices.Sorted(maps.Keys(cases))
	results, writeAgain := startApplications(t, host, proxy, names)
	awaitResults(t, results, "before:", names)
	if got := results.commits(); got != len(names) {
		t.Fatalf("%d of %d clients have committed before the partition; errors: %v", got, len(names), results.failed)
	}

	partition()
	writeAgain()
	const waiting = "select application_name from pg_stat_activity where wait_event = 'SyncRep'"
	awaitRows(t, master.SQL(), waiting, names)

	unbounded := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return cases[name] != keepsWaiting })
	bounded := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return cases[name] == keepsWaiting })
	overdue := fmt.Sprintf("%s and now() - query_start > '%s'", waiting, clientTimeout+2*time.Second)
	awaitRows(t, master.SQL(), overdue, unbounded)
	awaitResults(t, results, "", bounded)
	throughProxy("select") // the proxy still forwards, so only their timeouts can have ended these calls
	for _, name := range unbounded {
		if message, returned := results.of(name); returned {
			t.Errorf("%s has returned %q, want a timeout that %s", name, message, keepsWaiting)
		}
	}
	if got := master.SQL().Query("select id from transactions where id not like 'before:%'"); got != "" {
		t.Errorf("commits are visible without a standby:\n%s", got)
	}

	successor := c.AwaitNewMaster(waitTimeout, master).SQL()
	successor.AwaitQuery(waitTimeout, "select pg_is_in_recovery()::text", "false")
	awaitResults(t, results, "", unbounded) // the proxy disconnects them
	stored := strings.Fields(successor.Query("select id from transactions"))
	for _, name := range names {
		if !slices.Contains(stored, "before:"+name) {
			t.Errorf("%s: the commit from before the partition is lost", name)
		}
		if message, _ := results.of(name); message == "" && !slices.Contains(stored, name) {
			t.Errorf("%s: a successful commit is lost", name)
		}
	}
}

// startWithProxyOnMaster starts a synchronous cluster whose only proxy runs on the master's host. partition separates
// that host from the others. The test can still reach it.
func startWithProxyOnMaster(t *testing.T) (c *harness.Cluster, host servers.Place, partition func()) {
	t.Helper()
	net := network.New(t)
	c = harness.Start(t, harness.Options{
		Keepers: 2,
		// Without grants the lease lasts for proxyTimeout, so that all timeouts expire within it on a busy machine too.
		Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true, "leaseGrants": false, "proxyTimeout": "25s"}),
		Place: func(name string) servers.Place {
			if name == "proxy0" {
				return host
			}
			return net.Place(name)
		},
	})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	host = net.Place(master.UID)
	c.AddProxy().Start()
	c.AwaitRoute(waitTimeout, master)

	return c, host, func() {
		for _, other := range []string{standbys[0].UID, c.Sentinels[0].Name, "store"} {
			net.Partition(net.Host(master.UID), net.Host(other))
		}
	}
}

// startApplications runs the cases on the host. writeAgain lets them insert their second rows.
func startApplications(
	t *testing.T, host servers.Place, proxy harness.Server, names []string,
) (results *outcomes, writeAgain func()) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	stdin, stdinWriter, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer stdin.Close()

	results = &outcomes{failed: map[string]string{}}
	run := func(drivers, program string, args ...string) {
		for _, name := range names {
			if regexp.MustCompile("^(" + drivers + ")").MatchString(name) {
				args = append(args, name)
			}
		}
		cmd := host.Command(program, args...)
		cmd.Stdin = stdin
		results.recordFrom(t, cmd)
	}
	url := "postgresql://" + proxy.Host + ":" + proxy.Port + "/postgres?"
	run("pq|pgx", self, applicationArgument, url+"sslmode=disable&connect_timeout=35")
	run("psycopg|asyncpg", "/usr/bin/python3", servers.TempFile(t, "timeouts.py", pythonApplication),
		url+harness.DocumentedSettings(t, "postgresql"))
	run("jdbc", "java", "-XX:TieredStopAtLevel=1", "-cp", "/usr/share/java/postgresql.jar",
		servers.TempFile(t, "Timeouts.java", javaApplication), "jdbc:"+url+harness.DocumentedSettings(t, "jdbc:postgresql"))
	return results, func() { stdinWriter.Close() }
}

// awaitResults waits until each of the cases has reported on its row with this prefix.
func awaitResults(t *testing.T, results *outcomes, prefix string, names []string) {
	t.Helper()
	harness.Await(t, waitTimeout, "the clients' calls return", func() (string, bool) {
		for _, name := range names {
			if _, returned := results.of(prefix + name); !returned {
				return prefix + name + " doesn't", false
			}
		}
		return "", true
	})
}

// awaitRows waits until the query has returned each of the values at least once.
func awaitRows(t *testing.T, server harness.Server, query string, values []string) {
	t.Helper()
	missing := slices.Clone(values)
	harness.Await(t, waitTimeout, query, func() (string, bool) {
		rows := strings.Fields(server.Query(query))
		missing = slices.DeleteFunc(missing, func(value string) bool { return slices.Contains(rows, value) })
		return fmt.Sprint("missing: ", missing), len(missing) == 0
	})
}

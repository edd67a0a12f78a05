//go:build integration

package workloads

import "fmt"

// defaultDiskRate is the speed of a slow disk, in bytes per second.
const defaultDiskRate = 4 << 20

// A work is a kind of work that people do to a database.
type work struct {
	name string
	// prepare creates the data, before the disks are throttled.
	prepare func(*run)
	clients []client
	// situation reports whether the work is now doing what it is about. That must be seen once, and again at the moment
	// at which the switchover is requested.
	situation func(*run) bool

	// verify checks the results of the work at the end of the run. It may be nil.
	verify func(*run)

	diskRate      int // replaces defaultDiskRate
	needsPgvector bool
	// outlastsClients reports that a backend may go on for minutes after its client has left, and ignore signals. It
	// would block the replay of DROP DATABASE, so the next run gets a new cluster.
	outlastsClients bool
}

// runsOn reports whether the work is possible. Debian has no pgvector for PostgreSQL 15.
func (w work) runsOn(c conditions) bool { return !w.needsPgvector || c.version == postgres18 }

// kindsOfWork returns all of them. Those that take longest come first.
func kindsOfWork() []work {
	return []work{
		manyDatabases(),
		databaseCopy(),
		vectorIndex(),
		bulkLoad(),
		dumpAndRestore(),
		indexBuild(),
		concurrentIndexBuild(),
		tableRewrite(),
		catalogRewrite(),
		largeCatalogRewrite(),
		databaseChurn(),
		massUpdate(),
		migration(),
		preparedTransactions(),
		savepoints(),
		longTransactions(),
		hotRow(),
		shortSessions(),
		temporaryFiles(),
		reports(),
		conflictingReports(),
		backup(),
		logicalReplication(),
	}
}

// creates returns a preparation that runs the statements as the application, and vacuums the result.
func creates(statements ...string) func(*run) {
	return func(r *run) {
		for _, statement := range statements {
			r.site.admin(appDatabase, "set role "+appRole+"; "+statement)
		}
		r.site.admin(appDatabase, "vacuum analyze")
	}
}

// table returns the statements that create a table with a primary key and rows of about 200 bytes.
func table(name string, rows int) string {
	return fmt.Sprintf(`create table %[1]s as
		select id, 0 as amount, repeat(md5(id::text), 5) as note from generate_series(1, %[2]d) id;
		alter table %[1]s add primary key (id)`, name, rows)
}

// onMaster returns the situation in which the query returns a row on the master.
func onMaster(query string) func(*run) bool {
	return func(r *run) bool { return r.hasRows(r.master, query) }
}

// onTarget returns the situation in which the query returns a row on the target of the switchover.
func onTarget(query string) func(*run) bool {
	return func(r *run) bool { return r.hasRows(r.target, query) }
}

// executing returns the situation in which the master executes a statement that begins with the text.
func executing(text string) func(*run) bool {
	return onMaster("select from pg_stat_activity where state = 'active' and starts_with(query, '" + text + "')")
}

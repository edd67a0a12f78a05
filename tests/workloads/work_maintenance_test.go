//go:build integration

package workloads

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/mono"
	"stolon/tests/lib/harness"
)

func indexBuild() work {
	return work{
		name:    "index-build",
		prepare: creates(table("orders", 150_000), "alter table orders set (parallel_workers = 2)"),
		clients: []client{{name: "indexer", round: statements(
			"create index by_note on orders (note)",
			"drop index by_note",
		)}},
		situation: onMaster("select from pg_stat_progress_create_index"),
	}
}

func concurrentIndexBuild() work {
	return work{
		name:    "concurrent-index-build",
		prepare: creates(table("orders", 100_000)),
		clients: []client{
			{name: "indexer", round: statements(
				"create index concurrently by_note on orders (note)",
				"reindex index concurrently by_note",
				"drop index concurrently by_note",
			)},
			{name: "report", round: statements("select count(*), pg_sleep(3) from orders")},
		},
		situation: onMaster("select from pg_stat_progress_create_index where command like '%CONCURRENTLY'"),
	}
}

// When the graph exceeds maintenance_work_mem, one process writes it to the disk, and all others sleep on a lightweight
// lock until it has finished.
func vectorIndex() work {
	return work{
		name:          "vector-index",
		needsPgvector: true,
		prepare: func(r *run) {
			r.site.admin(appDatabase, "create extension vector")
			creates(`create table items with (parallel_workers = 6) as
				select array_fill(random(), '{2000}')::vector(2000) as embedding from generate_series(1, 6000)`)(r)
			bypassPageCache(r)
		},
		clients: []client{{name: "indexer", round: statements(
			"set maintenance_work_mem = '44MB'; set max_parallel_maintenance_workers = 6",
			"create index nearest on items using hnsw (embedding vector_l2_ops) with (m = 4, ef_construction = 8)",
			"drop index nearest",
		)}},
		situation: func(r *run) bool {
			if r.site.conditions.disks == fastDisks {
				return r.hasRows(r.master, "select from pg_stat_progress_create_index")
			}
			// The build may have advanced to writing its WAL when the switchover is due.
			r.graphWasFlushed = r.graphWasFlushed || r.hasRows(r.master, `select from pg_stat_activity
				where application_name = 'indexer' and wait_event_type = 'LWLock' and wait_event in ('HnswBuild', 'extension')
					and exists (select from pg_stat_activity where application_name = 'indexer' and wait_event = 'DataFileExtend')`)
			return r.graphWasFlushed && r.hasRows(r.master, "select from pg_stat_progress_create_index")
		},
	}
}

// bypassPageCache makes each write to a new file of the master's database wait for a slow disk. That is what happens
// to a large index, whereas the page cache would absorb the test's small one.
func bypassPageCache(r *run) {
	if r.site.conditions.disks == fastDisks {
		return
	}
	master, _ := r.site.Roles()
	oid := r.site.admin(appDatabase, "select oid from pg_database where datname = current_database()")
	dir, err := os.Open(filepath.Join(master.PGDir(), "base", oid))
	if err != nil {
		r.t.Fatal(err)
	}
	defer dir.Close()

	const synchronousUpdates = 0x8 // FS_SYNC_FL, which new files inherit
	flags, err := unix.IoctlGetUint32(int(dir.Fd()), unix.FS_IOC_GETFLAGS)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(dir.Fd()), unix.FS_IOC_SETFLAGS, int(flags|synchronousUpdates))
	}
	if err != nil {
		r.t.Fatalf("set the attribute S of %s: %v", dir.Name(), err)
	}
}

func tableRewrite() work {
	return work{
		name:    "table-rewrite",
		prepare: creates(table("orders", 150_000)),
		clients: []client{
			{name: "maintenance", round: statements(
				"vacuum full orders",
				"cluster orders using orders_pkey",
				"reindex table orders",
			)},
			{name: "lookup", round: statements("select from orders where id = 1")},
		},
		situation: onMaster("select from pg_stat_progress_cluster"),
	}
}

// The keepers' sessions use the same database, so they wait for these locks, on the standbys too.
func catalogRewrite() work {
	return work{
		name:    "catalog-rewrite",
		prepare: creates(),
		clients: []client{{name: "maintenance", database: "postgres", superuser: true, round: statements(
			"vacuum full pg_class",
			"vacuum full pg_attribute",
			"vacuum full pg_proc",
			"vacuum full pg_authid",
			"vacuum full pg_database",
			"cluster pg_type using pg_type_oid_index",
			"reindex system postgres",
		)}},
		situation: executing("vacuum full pg_"),
	}
}

// The rewrite of a large pg_class holds up every login to its database for longer than failInterval, on the standbys
// too. The sleep stands for the size.
func largeCatalogRewrite() work {
	return work{
		name:    "large-catalog-rewrite",
		prepare: creates(),
		clients: []client{{name: "maintenance", database: "postgres", superuser: true, round: statements(
			"select pg_sleep(2)",
			"begin; cluster pg_class using pg_class_oid_index; select pg_sleep(40); commit",
			"select pg_sleep(600)",
		)}},
		situation: onMaster(`select from pg_stat_get_activity(null)
			where starts_with(query, 'begin; cluster') and wait_event = 'PgSleep'`),
	}
}

func databaseChurn() work {
	return work{
		name:    "database-churn",
		prepare: creates(),
		clients: client{name: "tests", round: statements(
			"create database test_#",
			"drop database test_#",
		)}.times(2),
		situation: executing("create database"),
	}
}

func manyDatabases() work {
	const tenants = 200
	return work{
		name: "many-databases",
		prepare: func(r *run) {
			// Each database has 300 files, whose flushes would take minutes. The site flushes them at once afterwards.
			setFsync(r, "off")
			for i := range tenants {
				r.site.admin("postgres", fmt.Sprintf("create database tenant_%d owner %s strategy file_copy", i, appRole))
			}
			r.site.settle()
			setFsync(r, "on")
		},
		clients: []client{
			{name: "provisioning", round: func(ctx context.Context, s *session) error {
				name := fmt.Sprint("tenant_", s.rounds%(tenants/2))
				return s.exec(ctx, "drop database "+name, "create database "+name)
			}},
			{name: "deployment", round: func(ctx context.Context, s *session) error {
				name := fmt.Sprint("tenant_", tenants/2+s.rounds%(tenants/2))
				return s.program(ctx, s.run.server(client{}), "psql", "--no-psqlrc", "--dbname", name,
					"--command", "drop table if exists settings; create table settings (name text primary key)")
			}},
		},
		situation: onMaster(fmt.Sprintf(`select from pg_stat_activity
			where application_name = 'provisioning' and state = 'active' and (select count(*) from pg_database) > %d`, tenants)),
	}
}

func setFsync(r *run, value string) {
	r.site.Patch(`{"pgParameters": {"fsync": "` + value + `"}}`)
	for _, k := range r.site.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "show fsync", value)
	}
}

// A standby with a slow disk needs 20 s to replay the one record of such a copy. Meanwhile a report on the target
// ignores signals, because it is being compiled. Only PostgreSQL 15 has the compiler here.
func databaseCopy() work {
	var sums []string
	for i := range 600 {
		sums = append(sums, fmt.Sprintf("sum(case when n %% %d = 0 then n * %d else n / %[1]d end)", i+1, i))
	}

	return work{
		name:    "database-copy",
		prepare: creates(table("orders", 320_000)),
		clients: []client{
			{name: "copier", database: "postgres", superuser: true, round: copyDatabase},
			{name: "report", endpoint: target, database: "postgres", round: statements(
				"set jit_above_cost = 0; set jit_inline_above_cost = 0; set jit_optimize_above_cost = 0",
				"select pg_sleep(1), "+strings.Join(sums, ", ")+" from generate_series(1, 10) n",
			)},
		},
		situation: onTarget(`select from pg_ls_dir('base') dir
			where dir not in (select oid::text from pg_database) and dir <> 'pgsql_tmp'`),
		outlastsClients: true,
	}
}

// copyDatabase copies the application's database, and waits until the standbys have done so too. No copy is dropped,
// and none begins during the switchover, because the report would really block the replay of either. Commits that wait
// for that replay justify a kill (protocol.md K21).
func copyDatabase(ctx context.Context, s *session) error {
	const interval = 5 * time.Second
	if s.run.observer.isSwitchoverRequested() {
		return nil
	}

	err := s.exec(ctx, fmt.Sprintf("create database copy_%d template %s strategy file_copy", s.rounds, appDatabase),
		`do $$ declare copied pg_lsn := pg_current_wal_flush_lsn(); begin
			while exists (select from pg_stat_replication where replay_lsn < copied) loop
				perform pg_sleep(0.2);
			end loop;
		end $$`)
	mono.Sleep(ctx, interval)
	return err
}

func dumpAndRestore() work {
	var tables []string
	for i := range 8 {
		tables = append(tables, table(fmt.Sprint("orders_", i), 20_000))
	}

	return work{
		name:    "dump-and-restore",
		prepare: creates(tables...),
		clients: []client{{name: "operator", round: func(ctx context.Context, s *session) error {
			server, dump := s.run.server(client{}), filepath.Join(s.run.site.Dir, "shop.dump")
			if err := s.program(ctx, server, "pg_dump", "--format=custom", "--file", dump, appDatabase); err != nil {
				return err
			}
			if err := s.exec(ctx, "drop database if exists restored", "create database restored"); err != nil {
				return err
			}
			return s.program(ctx, server, "pg_restore", "--jobs=4", "--dbname=restored", dump)
		}}},
		situation: onMaster(`select from pg_stat_activity
			where application_name = 'pg_restore' and state = 'active' having count(*) > 1`),
	}
}

func backup() work {
	return work{
		name:    "backup",
		prepare: creates(table("orders", 100_000)),
		clients: []client{{name: "operator", round: func(ctx context.Context, s *session) error {
			server := s.run.server(client{}).As(harness.Replication, harness.ReplicationPassword)
			return s.program(ctx, server, "pg_basebackup", "--pgdata=-", "--format=tar", "--wal-method=none",
				"--checkpoint=fast", "--max-rate=1M")
		}}},
		situation: onMaster("select from pg_stat_progress_basebackup where phase = 'streaming database files'"),
	}
}

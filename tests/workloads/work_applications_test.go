//go:build integration

package workloads

import (
	"context"
	"fmt"
	"strings"
	"time"

	"stolon/internal/mono"
)

// The loaders' commits queue for seconds behind flushes of the WAL, which keep completing.
func bulkLoad() work {
	const loaders, batchesPerTable = 32, 20
	batch := strings.Repeat(strings.Repeat("x", 200)+"\n", 1000)

	return work{
		name:     "bulk-load",
		diskRate: 1100 << 10,
		prepare:  creates(),
		clients: client{name: "loader", round: func(ctx context.Context, s *session) error {
			name := fmt.Sprint("staging_", s.number)
			if s.rounds%batchesPerTable == 1 {
				if err := s.exec(ctx, "drop table if exists "+name+"; create table "+name+" (line text)"); err != nil {
					return err
				}
			}
			return s.copyFrom(ctx, name, strings.NewReader(batch))
		}}.times(loaders),
		situation: onMaster(fmt.Sprintf(`select from pg_stat_activity where starts_with(query, 'copy')
			having count(*) > %d and bool_or(state = 'active')`, loaders/2)),
	}
}

func massUpdate() work {
	return work{
		name:    "mass-update",
		prepare: creates(table("orders", 150_000)),
		clients: []client{{name: "backfill", round: statements(
			"update orders set amount = amount + 1",
			"vacuum orders",
			"checkpoint",
		), superuser: true}},
		situation: executing("update orders"),
	}
}

// The migration holds its lock for longer than failInterval. The pools open a session for each request that waits,
// until the server is full.
func migration() work {
	const poolSize = 110
	pools := client{
		name:          "pool",
		shortSessions: true,
		round:         statements("select from orders where id = #"),
		expects: func(r *run, err error) bool {
			if !hasCode(err, tooManyConnections) {
				return false
			}
			r.rejections.Add(1)
			return true
		},
		pause: 3 * time.Second,
	}
	migrator := client{name: "migration", superuser: true, round: statements(
		"begin; alter table orders add column added int",
		"select pg_sleep(45)",
		"alter table orders drop column added; commit",
	)}
	areWaiting := onMaster(`select from pg_stat_activity
		where application_name = 'pool' and wait_event_type = 'Lock' having count(*) > 50`)

	return work{
		name:      "migration",
		prepare:   creates(table("orders", 1000)),
		clients:   append([]client{migrator}, pools.times(poolSize)...),
		situation: func(r *run) bool { return r.rejections.Load() > 0 && areWaiting(r) },
	}
}

// One transaction stays prepared, with an exclusive lock, as after a failure of its coordinator.
func preparedTransactions() work {
	return work{
		name: "prepared-transactions",
		prepare: func(r *run) {
			creates(table("orders", 1000), table("archive", 1000))(r)
			r.site.admin(appDatabase, "begin; truncate archive; prepare transaction 'abandoned'")
		},
		clients: client{name: "coordinator", round: statements(
			"begin; update orders set amount = amount + 1 where id = #; prepare transaction 'transfer_#'",
			"select pg_sleep(0.5)",
			"commit prepared 'transfer_#'",
		)}.times(8),
		situation: onMaster("select from pg_prepared_xacts having count(*) > 4"),
	}
}

// With more than 64 subtransactions, the snapshots overflow, and a standby that starts accepts no connections.
func savepoints() work {
	updates := strings.Repeat("savepoint s; update orders set amount = amount + 1 where id = #; release s; ", 200)
	return work{
		name:    "savepoints",
		prepare: creates(table("orders", 1000)),
		clients: append(
			client{name: "orm", round: statements("begin; "+updates, "commit")}.times(3),
			client{name: "batch", round: statements("begin; "+updates, "select pg_sleep(45)", "commit")},
		),
		situation: onMaster(`select from pg_stat_activity
			where application_name = 'batch' and wait_event = 'PgSleep' and backend_xid is not null`),
	}
}

// Write transactions that abort make the keeper test commits every 5 s (protocol.md F5). Each of the transactions that
// commit spans two of these tests.
func longTransactions() work {
	return work{
		name:    "long-transactions",
		prepare: creates(table("orders", 1000)),
		clients: []client{
			{name: "batch", round: statements(
				"begin; update orders set amount = amount + 1 where id = #",
				"select pg_sleep(12)",
				"commit",
			)},
			{name: "validation", round: statements("begin; update orders set amount = -1 where id = #; rollback")},
		},
		situation: onMaster(`select from pg_stat_activity
			where application_name = 'batch' and backend_xid is not null and now() - xact_start > '6 s'`),
	}
}

func hotRow() work {
	return work{
		name:    "hot-row",
		prepare: creates(table("counters", 1)),
		clients: client{name: "counter", round: statements(
			"begin; update counters set amount = amount + 1; notify counted; select pg_sleep(0.02); commit",
		)}.times(40),
		situation: onMaster("select from pg_stat_activity where wait_event_type = 'Lock' having count(*) > 10"),
	}
}

func shortSessions() work {
	return work{
		name:    "short-sessions",
		prepare: creates(table("orders", 1000)),
		clients: client{
			name:          "script",
			shortSessions: true,
			round:         statements("create temporary table cart as select * from orders where id = #"),
		}.times(8),
		situation: onMaster("select from pg_stat_activity where application_name = 'script' having count(*) > 1"),
	}
}

// The sorts write to the disk of the WAL, but commit nothing.
func temporaryFiles() work {
	return work{
		name:    "temporary-files",
		prepare: creates(table("orders", 150_000)),
		clients: []client{{name: "report", round: statements(
			"set work_mem = '1MB'",
			"begin; declare sorted scroll cursor for select * from orders order by note; move all in sorted",
			"select pg_sleep(10)",
			"rollback",
		)}},
		situation: onMaster("select from pg_ls_tmpdir() having sum(size) > 10e6"),
	}
}

// longReport holds a snapshot and a lock for longer than a run.
func longReport(e endpoint) client {
	return client{name: "report", endpoint: e, round: statements(
		"begin isolation level repeatable read; select sum(amount) from orders",
		"select pg_sleep(600)",
	)}
}

const isReporting = "select from pg_stat_activity where application_name = 'report' and wait_event = 'PgSleep'"

// The reports conflict with nothing, so none of them may be canceled.
func reports() work {
	return work{
		name:      "reports",
		prepare:   creates(table("orders", 100_000)),
		clients:   []client{longReport(masterPort), longReport(readPort), longReport(readPort), longReport(target)},
		situation: func(r *run) bool { return onMaster(isReporting)(r) && onTarget(isReporting)(r) },
	}
}

// The report really blocks the target's replay. PostgreSQL cancels it after max_standby_streaming_delay, and the keeper
// may do so earlier if commits or the switchover wait for that replay (protocol.md K21).
func conflictingReports() work {
	report := longReport(target)
	report.expects = func(r *run, err error) bool {
		isReplayNeeded := r.site.conditions.replication == remoteApply || r.observer.isSwitchoverRequested()
		return hasCode(err, recoveryConflict) || (isReplayNeeded && hasCode(err, queryCanceled, adminShutdown))
	}
	cleanup := client{name: "cleanup", round: func(ctx context.Context, s *session) error {
		mono.Sleep(ctx, 2*time.Second)
		return s.exec(ctx, "update orders set amount = amount + 1", "vacuum orders")
	}}

	return work{
		name:      "conflicting-reports",
		prepare:   creates(table("orders", 1000)),
		clients:   []client{report, cleanup},
		situation: onTarget("select from pg_stat_activity where starts_with(wait_event, 'RecoveryConflict')"),
	}
}

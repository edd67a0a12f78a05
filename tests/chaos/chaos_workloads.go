package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"stolon/internal/mono"
	"stolon/tests/lib/harness"
)

// A workload is what an application does while an event occurs. It repeats a transaction, and the statements after it.
type workload struct {
	weight int
	// alone means that the writers pause until the event, because each of their commits flushes the WAL.
	alone bool
	// bulk means that it writes WAL as fast as it can. It ends at its first error, or after bulkTransactions.
	bulk bool

	// setUp runs once, before the standing condition begins.
	setUp string
	// transaction also inserts a numbered row, which must survive once it is acknowledged.
	transaction string
	// prepared ends the transaction with PREPARE TRANSACTION, and commits it a moment later.
	prepared bool
	after    []string
	// onStandbys is repeated on each standby.
	onStandbys string
}

const (
	// createBulkTable creates a table whose rows have 1 kB, also in an index.
	createBulkTable = `create table bulk (n int, filler text default repeat('0123456789', 100));
		alter table bulk alter filler set storage plain`
	// createRewritten creates a table that outlasts its trial, because damage may show only after the next promotion.
	createRewritten = `create table if not exists rewritten as select generate_series(1, 1000) n;
		create index if not exists rewritten_n on rewritten (n)`
	// bulkTransactions bounds the WAL of a bulk workload to about 100 MB.
	bulkTransactions = 3
	// workloadPause is the delay between the transactions of other workloads.
	workloadPause = 100 * time.Millisecond
)

func copyRows(n int) string { return fmt.Sprintf("copy bulk (n) from program 'seq %d'", n) }

var workloads = map[string]workload{
	none:      {weight: 1, alone: true},
	"commits": {weight: 2}, // those of the writers
	"copy":    {weight: 6, alone: true, bulk: true, transaction: "truncate bulk; " + copyRows(35_000)},
	"create-index": {
		weight: 3, alone: true, bulk: true, setUp: copyRows(25_000),
		transaction: "drop index if exists wide; create index wide on bulk (n) include (filler)",
	},
	"large-records": {
		weight: 3, bulk: true,
		transaction: `select count(pg_logical_emit_message(true, 'chaos', repeat('x', 5 << 20)) || pg_sleep(0.03)::text)
			from generate_series(1, 6)`,
	},
	// More than 64 subtransactions overflow the snapshot that a starting standby needs.
	"savepoints": {
		weight: 2,
		transaction: strings.Repeat("savepoint s; insert into bulk values (1, ''); ", 100) +
			"rollback to s; select pg_sleep(0.5)",
	},
	"prepared": {weight: 2, transaction: "insert into bulk values (1, '')", prepared: true},
	"ddl": {
		weight: 2, setUp: copyRows(200),
		transaction: `drop table if exists created; create table created as select n from bulk;
			alter table created add column added int default 1; create index on created (n)`,
		after: []string{"vacuum full bulk", "vacuum full pg_class"},
	},
	// PostgreSQL creates the files of a relation before it flushes the WAL that reserves their number (protocol.md K34).
	"unlogged": {
		weight: 4, alone: true, setUp: "create unlogged table if not exists unlogged (n int primary key); " + createRewritten,
		transaction: "truncate unlogged; insert into unlogged select n from rewritten; select pg_sleep(0.2)",
		after:       []string{"vacuum full rewritten"},
	},
	"rewrites": {
		weight: 3, alone: true, setUp: createRewritten,
		transaction: `alter table rewritten set unlogged; alter table rewritten alter n type int using n + 1;
			select pg_sleep(0.1); alter table rewritten set logged`,
		after: []string{"cluster rewritten using rewritten_n"},
	},
	// The queries conflict with the replay of the vacuum.
	"standby-queries": {
		weight: 2, setUp: copyRows(100),
		transaction: "update bulk set n = n + 1",
		after:       []string{"vacuum bulk"},
		onStandbys:  "select pg_sleep(60), count(*) from bulk",
	},
}

// A runningWorkload is the sessions of a workload.
type runningWorkload struct {
	cancel   context.CancelFunc
	sessions sync.WaitGroup
	// failure receives the first error of the writing session.
	failure chan error
}

// start starts the workload through a proxy, or on the external primary, and returns when it has logged in.
func (w workload) start(cl *chaosCluster) *runningWorkload {
	ctx, cancel := context.WithCancel(context.Background())
	r := &runningWorkload{cancel: cancel, failure: make(chan error, 1)}
	cl.t.Cleanup(r.stop)
	cl.clients.setPaused(w.alone)

	if w.onStandbys != "" {
		for _, k := range cl.standbys() {
			reader := &session{connInfo: asApp(k.SQL()).ConnInfo()}
			r.sessions.Go(func() {
				defer reader.close()
				for mono.Sleep(ctx, workloadPause) {
					_, _ = reader.run(ctx, timeout, w.onStandbys) // recovery may cancel it
				}
			})
		}
	}

	if w.transaction != "" {
		writer := &session{connInfo: asApp(cl.workloadServer()).ConnInfo()}
		if _, err := writer.run(ctx, recoveryLimit, "select 1"); err != nil {
			cl.t.Fatalf("the workload can't log in: %v", err)
		}
		r.sessions.Go(func() { w.write(ctx, writer, cl.clients, r.failure) })
	}
	return r
}

func (cl *chaosCluster) workloadServer() harness.Server {
	if cl.primary != nil {
		return cl.primary.Server
	}
	return cl.Proxies[cl.masterHost%hostCount].SQL()
}

func (w workload) write(ctx context.Context, writer *session, c *clients, failure chan<- error) {
	defer writer.close()
	for n := 1; ctx.Err() == nil; n++ {
		err := w.writeOnce(ctx, writer, c)
		if err != nil && len(failure) == 0 {
			failure <- err
		}
		switch {
		case !w.bulk:
			mono.Sleep(ctx, workloadPause)
		case err != nil || n == bulkTransactions:
			return
		}
	}
}

func (w workload) writeOnce(ctx context.Context, writer *session, c *clients) error {
	row := c.nextWorkloadRow()
	end, after := "commit", w.after
	if w.prepared {
		end = fmt.Sprintf("prepare transaction '%d'", row)
		after = []string{"select pg_sleep(0.5)", fmt.Sprintf("commit prepared '%d'", row)}
	}

	transaction := fmt.Sprintf("begin; %s; insert into written values (%d); %s", w.transaction, row, end)
	if _, err := writer.run(ctx, timeout, transaction); err != nil {
		return err
	}
	c.acknowledge(row)

	for _, statement := range after {
		if _, err := writer.run(ctx, timeout, statement); err != nil {
			return err
		}
	}
	return nil
}

func (r *runningWorkload) stop() {
	r.cancel()
	r.sessions.Wait()
}

// endQueries terminates the long queries and the open transactions of users on an instance that is in recovery, so that
// its replay continues. The instance may be down.
func endQueries(k *harness.Keeper) {
	_, _ = asAdmin(k.SQL()).Try(readTimeout, `select pg_terminate_backend(pid) from pg_stat_activity
		where pg_is_in_recovery() and (query like 'select pg_sleep%' or query like 'begin; select count%')`)
}

// finishTransactions waits for the workload's last statement, and commits the prepared transactions, as a transaction
// manager would.
func (cl *chaosCluster) finishTransactions() {
	cl.source().AwaitQuery(recoveryLimit, `select count(*) from pg_stat_activity where usename = '`+appRole+`'
		and state = 'active' and query not like 'insert into written%' and query not like 'select (select max%'`, "0")
	for gid := range strings.FieldsSeq(cl.mustRun(cl.source(), "select gid from pg_prepared_xacts")) {
		cl.mustRun(cl.source(), "commit prepared '"+gid+"'")
	}
}

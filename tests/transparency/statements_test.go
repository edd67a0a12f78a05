//go:build integration

package transparency

import (
	"math/rand/v2"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// A statement is a kind of work. In its texts, $N stands for a number that no other trial has.
type statement struct {
	name string
	// before is executed first, and is not interrupted.
	before string
	text   string
	// extended selects the extended query protocol.
	extended bool
	// committed is a query that returns whether a statement with one commit has taken effect. It is "" for a statement
	// with several commits, which has work left until it is interrupted.
	committed string
	// after is executed last, in another session. It may fail.
	after string
}

// schema has what the statements need. slow takes longer than any trial should, in a session that sets test.slow.
const schema = `
	create table rows (n int);
	create table deferred (n int);
	create function check_row() returns trigger language plpgsql as 'begin perform pg_sleep(0.005); return new; end';
	create constraint trigger check_row after insert on deferred initially deferred
		for each row execute function check_row();
	create function slow(n int) returns int immutable language plpgsql
		as $$ begin perform pg_sleep(10) where current_setting('test.slow', true) = 'on'; return n; end $$;
	create procedure insert_in_batches(n int) language plpgsql as $$ begin
		while clock_timestamp() < statement_timestamp() + '10 s' loop insert into rows values (-n); commit; end loop;
	end $$`

func allStatements(t *testing.T) []statement {
	const (
		insert   = "insert into rows values ($N)"
		inserted = "select exists (select from rows where n = $N)"
		notify   = "with sent as (select pg_notify('rows', '')) insert into rows select $N from sent"
		prepared = "select exists (select from pg_prepared_xacts where gid = '$N')"
		forget   = "rollback prepared '$N'"
		table    = "create table t$N as select 1 as n; "
	)
	return []statement{
		{name: "insert", text: insert, committed: inserted},
		{name: "extended protocol", text: insert, extended: true, committed: inserted},
		{name: "slow insert", text: "insert into rows select $N from pg_sleep(0.02)", committed: inserted},
		{name: "implicit transaction", text: insert + "; select pg_sleep(0.005)", committed: inserted},
		{name: "commit", before: "begin; " + insert, text: "commit", committed: inserted},
		{name: "savepoint", before: "begin; savepoint s; " + insert, text: "commit", extended: true, committed: inserted},
		{name: "commit and chain", before: "begin; " + insert, text: "commit and chain", committed: inserted},
		{
			name: "deferred trigger", before: "begin; insert into deferred values (1); " + insert, text: "commit",
			committed: inserted,
		},
		{name: "DDL", text: "create table t$N ()", committed: "select to_regclass('t$N') is not null"},
		{name: "copy", text: "copy rows from program 'echo $N'", committed: inserted},
		{name: "notify", text: notify, committed: inserted},
		{name: "notify in a block", before: "begin; " + notify, text: "commit", committed: inserted},
		{name: "second thread", before: harness.StartThread(t), text: insert, committed: inserted},
		{
			name: "prepare", before: "begin; " + insert, text: "prepare transaction '$N'",
			committed: prepared + " or (" + inserted + ")", after: "commit prepared '$N'",
		},
		{
			name: "commit prepared", before: "begin; " + insert + "; prepare transaction '$N'", text: "commit prepared '$N'",
			committed: inserted, after: forget,
		},

		{name: "procedure", text: "call insert_in_batches($N)"},
		{name: "procedure in the extended protocol", text: "call insert_in_batches($N)", extended: true},
		{name: "do", text: "do 'begin " + insert + "; commit; " + insert + "; commit; perform pg_sleep(10); end'"},
		{name: "script", text: insert + "; commit; " + insert + "; commit; select pg_sleep(10)"},
		{name: "concurrent index", before: table + "set test.slow = on", text: "create index concurrently on t$N (slow(n))"},
		{
			name:   "analyze",
			before: table + "create table u$N as table t$N; create index on u$N (slow(n)); set test.slow = on",
			text:   "analyze t$N, u$N",
		},
	}
}

// An interruption is a way to end a statement.
type interruption string

const (
	cancelRequest    interruption = "a cancel request"
	cancelBackend    interruption = "pg_cancel_backend"
	terminateBackend interruption = "pg_terminate_backend"
	statementTimeout interruption = "statement_timeout"
	lockTimeout      interruption = "lock_timeout"
)

// A trial is a statement that is interrupted some time after it has begun.
type trial struct {
	statement
	interruption interruption
	delay        time.Duration
}

func drawDelay(rng *rand.Rand) time.Duration {
	return time.Duration(1+rng.Int64N(maxDelay.Milliseconds())) * time.Millisecond
}

func drawTrials(rng *rand.Rand, statements []statement, n int) []trial {
	trials := make([]trial, n)
	for i := range trials {
		s := statements[rng.IntN(len(statements))]
		possible := []interruption{cancelRequest, cancelBackend, terminateBackend, statementTimeout}
		if s.committed != "" {
			possible = append(possible, lockTimeout) // it ends no other statement
		}
		trials[i] = trial{statement: s, interruption: possible[rng.IntN(len(possible))], delay: drawDelay(rng)}
	}
	return trials
}

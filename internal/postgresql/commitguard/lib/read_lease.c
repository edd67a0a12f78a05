// The read lease keeps a master that has been replaced from answering clients that bypass the proxies (protocol.md L9).
//
// A standby is promoted only a lease after it has last confirmed WAL to this server. So a session writes an empty WAL
// record and waits for the listed standbys, as a commit does. If they confirm it, no other master exists until a lease
// after the moment before it was written, and all statements that begin until then need no further confirmation.

#include <stdatomic.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "guard.h"

enum { LEASE_MS = 2000 }; // cluster.ReadLease

// The numbers only increase. The times are in milliseconds of a clock that runs while the machine is suspended.
static struct {
	_Atomic uint64_t confirmed_until;
	// The lease lasts until requested_until once the standbys have confirmed requested_lsn. The position is stored first
	// and loaded last, so it is never from an earlier request than the time.
	_Atomic uint64_t requested_until, requested_lsn;
	// This is the postmaster's value of the parameter, because a session reads a new one only between its statements.
	_Atomic bool is_required;
} *lease;

static pid_t postmaster;
static bool parameter;
static void (*next_run)(RUN_ARGS);

static void raise_to(_Atomic uint64_t *word, uint64_t value) {
	uint64_t current = *word;
	while (current < value && !atomic_compare_exchange_weak(word, &current, value))
		;
}

static uint64_t now(void) {
	struct timespec t;
	clock_gettime(CLOCK_BOOTTIME, &t);
	return t.tv_sec * UINT64_C(1000) + t.tv_nsec / 1000000;
}

// The record causes neither a checkpoint nor a switch of the segment. It doesn't count as the transaction's WAL either,
// for which the transaction's commit would wait (RecordTransactionCommit in xact.c).
static uint64_t write_record(void) {
	uint64_t own_end = XactLastRecEnd;
	XLogBeginInsert();
	XLogRegisterData("", 1);
	XLogSetRecordFlags(UNIMPORTANT_RECORD);
	uint64_t end = XLogInsert(XLOG_MANAGER, NOOP_RECORD);
	XactLastRecEnd = own_end;
	return end;
}

// Sessions that find the lease expired share the record of the first one.
static void renew(uint64_t began) {
	if (lease->requested_until <= began) {
		raise_to(&lease->requested_lsn, write_record());
		raise_to(&lease->requested_until, began + LEASE_MS);
	}
	uint64_t until = lease->requested_until;
	uint64_t lsn = lease->requested_lsn;

	XLogFlush(lsn);
	if (await_standbys_briefly(lsn)) {
		raise_to(&lease->confirmed_until, until);
		return;
	}
	// Clients that give up and retry would otherwise use up the connections.
	if (pq_check_connection && !pq_check_connection())
		ClientConnectionLost = true;
	ProcessInterrupts();
}

// A WAL sender needs the lease only for SQL statements and their commits.
static bool sends_wal(void) { return am_walsender && !ActivePortal && !GetTopTransactionIdIfAny(); }

// With an empty list no standby can be elected. A process that can't be interrupted is committing or exiting.
static bool is_exempt(void) {
	return (!lists_standbys() && !ConfigReloadPending) || InterruptHoldoffCount || is_committing() ||
	       RecoveryInProgress() || superuser_arg(GetSessionUserId());
}

// require_lease returns once this server is known to have been the only master at some moment since the call. It raises
// an error if the statement is cancelled. It must be called in a transaction.
void require_lease(void) {
	if (!lease->is_required || !MyProcPort || sends_wal())
		return;
	uint64_t began = now();
	while (lease->confirmed_until <= began && lease->is_required && !is_exempt())
		renew(began);
}

// These statements read no table, and a connection pool must be able to clean up a session. COPY, FETCH and the like
// may return rows without the executor. All that an aborted transaction accepts must be exempt.
void require_lease_for_utility(const char *tag) {
	static const char *const exempt[] = {
		"BEGIN", "START ", "COMMIT", "ROLLBACK", "SAVEPOINT", "RELEASE", "SET", "RESET", "SHOW", "DISCARD", "DEALLOCATE",
		"CLOSE ", "UNLISTEN", "PREPARE TRANSACTION",
	};
	if (!lease->is_required)
		return;
	for (size_t i = 0; i < sizeof exempt / sizeof *exempt; i++)
		if (strncmp(tag, exempt[i], strlen(exempt[i])) == 0 && !strstr(tag, " PREPARED"))
			return;
	require_lease();
}

// A portal may have been started long before a client asks for its rows.
static void on_run(RUN_ARGS) {
	require_lease();
	next_run(a, b, c, d);
}

static void on_parameter(bool value, void *extra) {
	if (getpid() == postmaster)
		lease->is_required = value;
}

bool install_read_lease(void) {
	postmaster = getpid();
	lease = mmap(NULL, sizeof *lease, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (lease == MAP_FAILED)
		return false;
	next_run = ExecutorRun_hook ? ExecutorRun_hook : standard_ExecutorRun;
	ExecutorRun_hook = on_run;
	DefineCustomBoolVariable("stolon.read_lease", "Makes statements wait until the standbys have confirmed this master.",
	                         NULL, &parameter, false, SIGHUP_CONTEXT, 0, NULL, on_parameter, NULL);
	return true;
}

// The commit guard keeps PostgreSQL from reporting a commit that its synchronous standbys lack.
//
// A cancellation ends a commit's wait (SyncRepWaitForLSN in syncrep.c), and the client is told of success. Every
// cancellation and timeout reaches a backend as SIGINT, whose handler sets QueryCancelPending. So a backend holds that
// signal back from just before it commits until the commit is complete. The signal then has the effect that it has on a
// server without standbys, whose commits can't be interrupted either.
//
// A termination ends the wait too. It reports no success, but makes the commit visible, so that a retry succeeds without
// writing anything. So pg_terminate_backend is held back as well. The SIGTERM of a shutdown or of the keeper is not.
//
// Nothing here may raise an error or exit after a commit, which would be a PANIC.

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "guard.h"

static void (*next_utility)(UTILITY_ARGS);
static void (*next_analysis)(ANALYSIS_ARGS);
static void (*next_access)(ACCESS_ARGS);

static struct sigaction server_action;  // PostgreSQL's own for SIGINT
static struct sigaction foreign_action; // the one from before hold, which an extension may have installed
static struct sigaction termination;    // PostgreSQL's own for SIGTERM
static volatile sig_atomic_t holding, held, held_termination;
static volatile sig_atomic_t awaiting_lease, lease_cancelled, lease_timed_out;

// A client's query is identified by its start time. These are the query whose statement has just committed, and the one
// that was cancelled after that. Each is 0 if there is none.
static volatile int64_t committed_query, cancelled_query;

static bool is_current(int64_t query) { return query && query == GetCurrentStatementStartTimestamp(); }

bool lists_standbys(void) { return SyncRepStandbyNames && *SyncRepStandbyNames; }

bool is_committing(void) { return holding; }

// A transaction with NOTIFY waits for a lock after PRE_COMMIT (PreCommit_Notify in async.c), and lock_timeout or a
// cancellation must abort it there. That is safe only during the wait itself, which a check for interrupts always
// follows (ProcSleep in proc.c). PostgreSQL 13 doesn't export the wait event, so there the transaction commits.
static bool awaits_lock(const ucontext_t *interrupted) {
	// A timeout sends SIGINT from the handler of SIGALRM, which holds off interrupts itself (handle_sig_alarm in timeout.c).
	unsigned own_holdoff = sigismember(&interrupted->uc_sigmask, SIGALRM) == 1;
	bool is_interruptible = InterruptHoldoffCount <= own_holdoff;
	return &my_wait_event_info && (*my_wait_event_info & WAIT_CLASS) == WAIT_LOCK && is_interruptible;
}

static void cancel_lease_wait(int number, siginfo_t *info, void *context) {
	lease_cancelled = true;
	server_action.sa_sigaction(number, info, context);
}

// Linux delivers a signal to any thread that doesn't block it, and PL/Python's modules may start some. So no signal mask
// can hold it back, and only the main thread can decide about it without a race.
static void on_sigint(int number, siginfo_t *info, void *context) {
	pid_t pid = getpid();
	if (syscall(SYS_gettid) != pid)
		syscall(SYS_tgkill, pid, pid, number);
	else if (awaiting_lease)
		cancel_lease_wait(number, info, context);
	else if (holding && !awaits_lock(context))
		held = true;
	else if (is_current(committed_query) && !awaits_lock(context)) // the next statement locks before on_analysis
		cancelled_query = committed_query;
	else if (server_action.sa_handler != SIG_IGN)
		server_action.sa_sigaction(number, info, context);
}

static const struct sigaction guard_action = {.sa_sigaction = on_sigint, .sa_flags = SA_SIGINFO | SA_RESTART};

// The processes that have called pg_terminate_backend, in memory that all share. A signal names its sender, but that may
// have exited since, so the kernel can't tell whether it was a backend.
enum { TERMINATORS = 1024 };
static volatile pid_t *terminators;

static bool is_from_backend(const siginfo_t *sender) {
	return sender->si_pid > 0 && terminators[sender->si_pid % TERMINATORS] == sender->si_pid;
}

static void on_sigterm(int number, siginfo_t *info, void *context) {
	pid_t pid = getpid();
	if (!holding || !is_from_backend(info))
		termination.sa_sigaction(number, info, context);
	else if (syscall(SYS_gettid) != pid)
		syscall(SYS_tgkill, pid, pid, number);
	else if (awaits_lock(context))
		termination.sa_sigaction(number, info, context);
	else
		held_termination = true;
}

// Each process sets its handlers after the fork. This replaces them once, before there can be another thread. The workers
// of subscriptions stay terminable, because their launcher depends on that, and their successors wait instead.
static void wrap_handler(void) {
	if (server_action.sa_handler)
		return;
	sigaction(SIGINT, NULL, &server_action);
	sigaction(SIGINT, &guard_action, NULL);
	if (MyProcPort) {
		sigaction(SIGTERM, NULL, &termination);
		sigaction(SIGTERM, &(struct sigaction){.sa_sigaction = on_sigterm, .sa_flags = SA_SIGINFO | SA_RESTART}, NULL);
	}
}

static void hold(void) {
	if (!holding) {
		wrap_handler();
		holding = true;
		sigaction(SIGINT, &guard_action, &foreign_action);
	}
	if (QueryCancelPending) { // it has arrived since the statement's last check for interrupts
		QueryCancelPending = false;
		held = true;
	}
	if (ProcDiePending && MyProcPort) // it would end the wait, so it takes effect before the commit
		ProcessInterrupts();
}

// A procedure or VACUUM commits while its portal is active, and stops at its next check for interrupts. Any other commit
// ends a client's statement. PostgreSQL would drop the cancellation before the next query (PostgresMain in postgres.c),
// but it checks for interrupts whenever it logs (errfinish in elog.c), and would then report an error for a transaction
// that has committed. So the cancellation is kept only for another statement of the same query.
static void release(void) {
	if (!holding)
		return;
	if (MyProcPort && !ActivePortal)
		committed_query = GetCurrentStatementStartTimestamp();
	if (foreign_action.sa_sigaction != on_sigint)
		sigaction(SIGINT, &foreign_action, NULL);

	holding = false;
	if (held) {
		held = false;
		raise(SIGINT);
	}
	if (held_termination)
		raise(SIGTERM);
}

// Each statement of a query is analyzed when its turn has come (exec_simple_query in postgres.c).
static void on_analysis(ANALYSIS_ARGS) {
	wrap_handler();
	committed_query = 0;
	if (is_current(cancelled_query))
		raise(SIGINT);
	cancelled_query = 0;
	if (next_analysis)
		next_analysis(a, b, c);
}

static void set_commit_level(int level) {
	synchronous_commit = level;
	assign_synchronous_commit(level, NULL);
}

static void end_lease_wait(void) { lease_timed_out = QueryCancelPending = true; }

// await_standbys_briefly reports whether the standbys have flushed the WAL up to lsn. It gives up at a cancellation or a
// termination, which stays pending, and soon enough for the caller to handle all other interrupts. SyncRepWaitForLSN
// would discard a cancellation, and warn the client and the log of a commit that there isn't.
bool await_standbys_briefly(uint64_t lsn) {
	enum { WAIT_MS = 200 };
	static unsigned timeout;
	if (!timeout)
		timeout = RegisterTimeout(ANY_USER_TIMEOUT, end_lease_wait);

	int level = synchronous_commit, messages = client_min_messages, log = Log_destination;
	unsigned output = whereToSendOutput;
	struct sigaction previous;

	wrap_handler();
	lease_cancelled = lease_timed_out = false;
	awaiting_lease = true;
	sigaction(SIGINT, &guard_action, &previous);
	if (QueryCancelPending)
		lease_cancelled = true;

	InterruptHoldoffCount++;
	set_commit_level(REMOTE_FLUSH);
	client_min_messages = INT_MAX;
	Log_destination = 0;
	enable_timeout_after(timeout, WAIT_MS);
	SyncRepWaitForLSN(lsn, false);
	disable_timeout(timeout, false);
	QueryCancelPending = false;
	Log_destination = log;
	client_min_messages = messages;
	whereToSendOutput = output;
	set_commit_level(level);
	InterruptHoldoffCount--;

	sigaction(SIGINT, &previous, NULL);
	awaiting_lease = false;
	if (lease_cancelled)
		QueryCancelPending = true;
	return !lease_cancelled && !lease_timed_out && !ProcDiePending;
}

// A subscription's worker confirms to its publisher what this server has flushed (send_feedback in worker.c), and the
// publisher never sends that again. So the worker must wait for the standbys in two cases in which PostgreSQL doesn't:
// after each commit if its synchronous_commit is off, which is the default; and when it starts, because it then confirms
// its predecessor's last commit, whose wait may have been ended.
static void await_standbys_in_worker(void) {
	static bool started;
	int level = synchronous_commit;
	if (level == LOCAL_FLUSH || (started && level != OFF))
		return;
	started = true;

	if (!lists_standbys() && !ConfigReloadPending)
		return;
	hold();
	XLogFlush(XactLastCommitEnd);
	set_commit_level(REMOTE_FLUSH);
	SyncRepWaitForLSN(GetFlushRecPtr(NULL), false);
	set_commit_level(level);
}

// Before PostgreSQL 16, a worker reads a new configuration only when it has no backlog (LogicalRepApplyLoop in worker.c).
// Until then it could not know whether standbys are listed, and would have to flush each commit.
static void reload_in_worker(void) {
	if (!ConfigReloadPending)
		return;
	ConfigReloadPending = false;
	ProcessConfigFile(SIGHUP_CONTEXT);
}

// A parallel apply worker reports its commit to its leader before it next checks for interrupts, and the leader would
// confirm it. The leader does check before that, so it is terminated too. The launcher then starts another.
static void terminate_leader(void) {
	pid_t leader = GetLeaderApplyWorkerPid ? GetLeaderApplyWorkerPid(getpid()) : -1;
	if (leader > 0)
		kill(leader, SIGTERM);
}

static void after_commit(void) {
	if (IsLogicalWorker())
		await_standbys_in_worker();
	release();

	// The postmaster's death ends a wait and sets ProcDiePending, but raises no interrupt. A subscription's worker would
	// go on to apply and confirm its whole backlog without a standby.
	if (ProcDiePending)
		InterruptPending = true;
	if (ProcDiePending && IsLogicalWorker())
		terminate_leader();
}

// LD_PRELOAD skips the check of the ABI (internal_load_library in dfmgr.c), and a fork of PostgreSQL may number its
// events differently. So the guard reports itself only in a process that has seen the two events of a commit, which the
// transaction of each login has.
static bool knows_events;

static void verify_event(unsigned event) {
	static unsigned previous = ABORT;
	if (previous == PRE_COMMIT && event == COMMIT)
		knows_events = true;
	previous = event;
}

// A sequence is logged 32 numbers ahead, and only the transaction that writes this record waits for it (nextval_internal
// in sequence.c). After a failover, the numbers that other sessions drew meanwhile would be given out again.
static bool draws_numbers;

static void on_access(ACCESS_ARGS) {
	draws_numbers |= access == FUNCTION_EXECUTE && object == NEXTVAL;
	if (access == FUNCTION_EXECUTE && object == TERMINATE_BACKEND)
		terminators[getpid() % TERMINATORS] = getpid();
	if (access == FUNCTION_EXECUTE && !ActivePortal) // a call by the fast-path interface has no portal
		require_lease();
	if (next_access)
		next_access(access, catalog, object, column, arg);
}

// Whether a statement of the transaction was one that writes. The counter advances only after such a statement.
static bool has_writing_statement(void) {
	CommandCounterIncrement();
	return GetCurrentCommandId(false) > 0;
}

// A commit waits if its transaction has an ID and seems to have written WAL (RecordTransactionCommit in xact.c). Its
// record then follows that of the sequence. Writes to temporary and unlogged tables go on without a wait.
static void await_sequences(void) {
	bool would_wait = synchronous_commit > LOCAL_FLUSH && lists_standbys() && !RecoveryInProgress();
	if (!would_wait || (GetTopTransactionIdIfAny() && (XactLastRecEnd || has_writing_statement())))
		return;
	GetTopTransactionId();
	if (!XactLastRecEnd)
		XactLastRecEnd = 1;
}

// Read-only transactions and deferred triggers stay cancellable.
static void on_transaction(unsigned event, void *arg) {
	verify_event(event);
	if (event == PRE_COMMIT && draws_numbers)
		await_sequences();
	draws_numbers = false;
	if (event == PRE_COMMIT && IsLogicalWorker())
		reload_in_worker();

	bool writes = event == PRE_PREPARE || (event == PRE_COMMIT && GetTopTransactionIdIfAny());
	if (writes && synchronous_commit <= LOCAL_FLUSH)
		require_lease(); // nothing else keeps a replaced master from acknowledging this commit
	if (writes)
		hold();
	else if (event == COMMIT || event == PREPARE)
		after_commit();
	else if (event == ABORT)
		release();
}

// These two statements wait without a PRE_COMMIT. The end of their own transaction releases the signal. In a
// subtransaction they fail, and the transaction may go on.
static void on_utility(UTILITY_ARGS) {
	const char *name = GetCommandTagName(CreateCommandTag(statement));
	require_lease_for_utility(name);
	bool ends_prepared = strcmp(name, "COMMIT PREPARED") == 0 || strcmp(name, "ROLLBACK PREPARED") == 0;
	if (ends_prepared && !IsSubTransaction())
		hold();
	next_utility(statement, b, c, d, e, f, g, h);
}

// Commits wait until the checkpointer has read an empty list, which it doesn't do while it is behind its schedule or
// syncs files (CheckpointWriteDelay in checkpointer.c). The keeper then does its part by setting this parameter. It can
// only end waits, and the keeper ensures that no newer list exists (protocol.md K29).
static void release_commits(bool requested, void *extra) {
	if (requested && MyProcPort && !lists_standbys())
		SyncRepUpdateSyncStandbysDefined();
}

// The postmaster calls this after it has loaded shared_preload_libraries, and again after a crash.
static void install(void) {
	static bool release_requested;
	if (next_utility)
		return;
	terminators = mmap(NULL, TERMINATORS * sizeof(pid_t), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (terminators == MAP_FAILED || !install_read_lease())
		return; // the keeper reports that the guard is missing
	next_utility = ProcessUtility_hook ? ProcessUtility_hook : standard_ProcessUtility;
	ProcessUtility_hook = on_utility;
	next_analysis = post_parse_analyze_hook;
	post_parse_analyze_hook = on_analysis;
	next_access = object_access_hook;
	object_access_hook = on_access;
	RegisterXactCallback(on_transaction, NULL);

	DefineCustomBoolVariable("stolon.commit_guard", "Shows that a cancellation can't end a commit's wait for a standby.",
	                         NULL, &knows_events, false, INTERNAL_CONTEXT, 0, NULL, NULL, NULL);
	DefineCustomBoolVariable("stolon.release_commits", "Lets the keeper end the waits for a list that is now empty.",
	                         NULL, &release_requested, false, SUPERUSER_CONTEXT, 0, NULL, release_commits, NULL);
}

// The server's commands, such as archive_command, must not inherit the library. The keeper has appended it.
static void remove_from_environment(void) {
	char *list = getenv("LD_PRELOAD");
	if (!list || !strstr(list, "/commit_guard.so"))
		return;
	char *separator = strrchr(list, ':');
	if (!separator)
		unsetenv("LD_PRELOAD");
	else if (strstr(separator, "/commit_guard.so"))
		*separator = '\0';
}

__attribute__((constructor)) static void load(void) {
	if (!has_server_symbols())
		return;
	shmem_startup_hook = install;
	remove_from_environment();
}

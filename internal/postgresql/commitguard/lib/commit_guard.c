// The commit guard keeps PostgreSQL from reporting a commit that its synchronous standbys lack.
//
// A cancellation ends a commit's wait (SyncRepWaitForLSN in syncrep.c), and the client is told of success. Every
// cancellation reaches a backend as SIGINT, whose handler sets QueryCancelPending. So a backend blocks that signal from
// just before it commits until the commit is complete. SIGTERM is never blocked: it reports no success, and a shutdown
// needs it.
//
// Nothing here may raise an error or exit after a commit, which would be a PANIC.

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "server.h"

static void (*next_utility)(UTILITY_ARGS);
static bool installed, holding;

static bool lists_standbys(void) { return SyncRepStandbyNames && *SyncRepStandbyNames; }

static void mask_cancellations(int how) {
	sigset_t set;
	sigemptyset(&set);
	sigaddset(&set, SIGINT);
	sigprocmask(how, &set, NULL);
}

static void hold(void) {
	mask_cancellations(SIG_BLOCK);
	holding = true;
	if (QueryCancelPending) { // it has arrived since the statement's last check for interrupts
		QueryCancelPending = false;
		raise(SIGINT);
	}
}

// A wait for a standby consumes a cancellation, as it does without this library. Otherwise the client could get an
// error for a transaction that has committed.
static void release(bool committed) {
	if (!holding)
		return;
	holding = false;
	mask_cancellations(SIG_UNBLOCK);
	if (committed && synchronous_commit > LOCAL_FLUSH && lists_standbys())
		QueryCancelPending = false;
}

static void set_commit_level(int level) {
	synchronous_commit = level;
	assign_synchronous_commit(level, NULL);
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

	// A worker with a backlog may not read the new configuration for a long time.
	if (!lists_standbys() && !ConfigReloadPending)
		return;
	hold();
	XLogFlush(XactLastCommitEnd);
	set_commit_level(REMOTE_FLUSH);
	SyncRepWaitForLSN(GetFlushRecPtr(NULL), false);
	set_commit_level(level);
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
	release(true);

	// The postmaster's death ends a wait and sets ProcDiePending, but raises no interrupt. A subscription's worker would
	// go on to apply and confirm its whole backlog without a standby.
	if (ProcDiePending)
		InterruptPending = true;
	if (ProcDiePending && IsLogicalWorker())
		terminate_leader();
}

// Read-only transactions and deferred triggers stay cancellable.
static void on_transaction(unsigned event, void *arg) {
	if (event == PRE_PREPARE || (event == PRE_COMMIT && GetTopTransactionIdIfAny()))
		hold();
	else if (event == COMMIT || event == PREPARE)
		after_commit();
	else if (event == ABORT)
		release(false);
}

// These two statements wait without a PRE_COMMIT. The end of their own transaction releases the signal.
static void on_utility(UTILITY_ARGS) {
	const char *name = GetCommandTagName(CreateCommandTag(statement));
	if (strcmp(name, "COMMIT PREPARED") == 0 || strcmp(name, "ROLLBACK PREPARED") == 0)
		hold();
	next_utility(statement, b, c, d, e, f, g, h);
}

// The postmaster calls this after it has loaded shared_preload_libraries, and again after a crash.
static void install(void) {
	if (installed)
		return;
	installed = true;
	next_utility = ProcessUtility_hook ? ProcessUtility_hook : standard_ProcessUtility;
	ProcessUtility_hook = on_utility;
	RegisterXactCallback(on_transaction, NULL);
	DefineCustomBoolVariable("stolon.commit_guard", "Shows that a cancellation can't end a commit's wait for a standby.",
	                         NULL, &installed, true, INTERNAL, 0, NULL, NULL, NULL);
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

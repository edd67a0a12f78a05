// What the commit guard uses of the server. It includes no header of PostgreSQL and uses none of its structures, so one
// build serves all versions. "./test headers" compares these declarations with the real ones.
//
// The symbols are weak, so that another program can load the library too, such as a script that starts the server.

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>

#define SERVER extern __attribute__((weak, visibility("default")))

// PostgreSQL 13 passes seven arguments, and later versions eight. Each fits into a register.
#define UTILITY_ARGS struct Node *statement, void *b, void *c, void *d, void *e, void *f, void *g, void *h
// PostgreSQL 13 passes two arguments, and later versions three.
#define ANALYSIS_ARGS void *a, void *b, void *c
// PostgreSQL 18 passes three arguments, and earlier versions four.
#define RUN_ARGS void *a, void *b, void *c, void *d
#define ACCESS_ARGS unsigned access, unsigned catalog, unsigned object, int column, void *arg
struct Node;

enum { COMMIT = 0, ABORT = 2, PREPARE = 4, PRE_COMMIT = 5, PRE_PREPARE = 7 }; // XactEvent
enum { OFF = 0, LOCAL_FLUSH = 1, REMOTE_FLUSH = 3 };                           // SyncCommitLevel
enum { INTERNAL_CONTEXT = 0, SIGHUP_CONTEXT = 2, SUPERUSER_CONTEXT = 5 };      // GucContext
enum { WAIT_CLASS = 0x7F000000, WAIT_LOCK = 0x03000000 };                      // of a wait event
enum { FUNCTION_EXECUTE = 4, NEXTVAL = 1574, TERMINATE_BACKEND = 2096 };       // an ObjectAccessType, and functions
enum { ANY_USER_TIMEOUT = 1000 };                                              // at least USER_TIMEOUT
enum { XLOG_MANAGER = 0, NOOP_RECORD = 0x20, UNIMPORTANT_RECORD = 2 };         // of a WAL record

SERVER volatile sig_atomic_t InterruptPending, QueryCancelPending, ProcDiePending, ConfigReloadPending;
SERVER volatile sig_atomic_t ClientConnectionLost;
SERVER volatile uint32_t InterruptHoldoffCount;
SERVER uint32_t *my_wait_event_info; // missing before PostgreSQL 14
SERVER struct Port *MyProcPort;
SERVER struct PortalData *ActivePortal;
SERVER char *SyncRepStandbyNames;
SERVER int synchronous_commit, client_min_messages, Log_destination;
SERVER unsigned whereToSendOutput;
SERVER bool am_walsender;
SERVER uint64_t XactLastCommitEnd, XactLastRecEnd;
SERVER void (*shmem_startup_hook)(void);
SERVER void (*ProcessUtility_hook)(UTILITY_ARGS);
SERVER void (*post_parse_analyze_hook)(ANALYSIS_ARGS);
SERVER void (*object_access_hook)(ACCESS_ARGS);
SERVER void (*ExecutorRun_hook)(RUN_ARGS);

SERVER void standard_ExecutorRun(RUN_ARGS);
SERVER void standard_ProcessUtility(UTILITY_ARGS);
SERVER unsigned CreateCommandTag(struct Node *statement);
SERVER const char *GetCommandTagName(unsigned tag);
SERVER uint32_t GetTopTransactionIdIfAny(void);
SERVER uint32_t GetTopTransactionId(void);
SERVER void CommandCounterIncrement(void);
SERVER uint32_t GetCurrentCommandId(bool used);
SERVER void ProcessInterrupts(void);
SERVER bool RecoveryInProgress(void);
SERVER bool IsSubTransaction(void);
SERVER int64_t GetCurrentStatementStartTimestamp(void);
SERVER void RegisterXactCallback(void (*callback)(unsigned event, void *arg), void *arg);
SERVER bool IsLogicalWorker(void);
SERVER pid_t GetLeaderApplyWorkerPid(pid_t pid); // null before PostgreSQL 16
SERVER unsigned GetSessionUserId(void);
SERVER bool superuser_arg(unsigned role);
SERVER bool pq_check_connection(void); // null before PostgreSQL 14
SERVER unsigned RegisterTimeout(unsigned id, void (*handler)(void));
SERVER void enable_timeout_after(unsigned id, int milliseconds);
SERVER void disable_timeout(unsigned id, bool keep_indicator);
SERVER void XLogBeginInsert(void);
SERVER void XLogRegisterData(const void *data, uint32_t length); // the types have changed, but not their registers
SERVER void XLogSetRecordFlags(uint8_t flags);
SERVER uint64_t XLogInsert(uint8_t manager, uint8_t info);
SERVER void XLogFlush(uint64_t lsn);
SERVER uint64_t GetFlushRecPtr(uint32_t *timeline); // before PostgreSQL 15 without the argument
SERVER void SyncRepWaitForLSN(uint64_t lsn, bool commit);
SERVER void SyncRepUpdateSyncStandbysDefined(void);
SERVER void ProcessConfigFile(unsigned context);
SERVER void assign_synchronous_commit(int level, void *extra);
SERVER void DefineCustomBoolVariable(const char *name, const char *summary, const char *text, bool *value, bool initial,
                                     unsigned context, int flags, bool (*check)(bool *, void **, unsigned),
                                     void (*assign)(bool, void *), const char *(*show)(void));

static inline bool has_server_symbols(void) {
	return &InterruptPending && &QueryCancelPending && &ProcDiePending && &ConfigReloadPending && &SyncRepStandbyNames &&
	       &synchronous_commit && &XactLastCommitEnd && &shmem_startup_hook && &ProcessUtility_hook &&
	       standard_ProcessUtility && CreateCommandTag && GetCommandTagName && GetTopTransactionIdIfAny &&
	       RegisterXactCallback && IsLogicalWorker && XLogFlush && GetFlushRecPtr && SyncRepWaitForLSN &&
	       assign_synchronous_commit && DefineCustomBoolVariable && &InterruptHoldoffCount && &MyProcPort &&
	       &ActivePortal && &post_parse_analyze_hook && IsSubTransaction && GetCurrentStatementStartTimestamp &&
	       SyncRepUpdateSyncStandbysDefined && ProcessConfigFile && &XactLastRecEnd && &object_access_hook &&
	       GetTopTransactionId && RecoveryInProgress && CommandCounterIncrement && GetCurrentCommandId &&
	       ProcessInterrupts && &client_min_messages && &Log_destination && &whereToSendOutput && &am_walsender &&
	       &ExecutorRun_hook && standard_ExecutorRun && GetSessionUserId && superuser_arg && XLogBeginInsert &&
	       XLogRegisterData && XLogSetRecordFlags && XLogInsert && &ClientConnectionLost && RegisterTimeout &&
	       enable_timeout_after && disable_timeout;
}

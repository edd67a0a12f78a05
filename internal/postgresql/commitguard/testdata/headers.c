// This file compiles only if the declarations in server.h agree with PostgreSQL's headers. See "./test headers".

#include "postgres.h"

// libpq.h would need the headers of these libraries.
#undef ENABLE_GSS
#undef USE_OPENSSL

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_control.h"
#include "executor/executor.h"
#include "libpq/libpq.h"
#include "miscadmin.h"
#include "parser/analyze.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "replication/logicallauncher.h"
#include "replication/logicalworker.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "storage/ipc.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/timeout.h"
#if PG_VERSION_NUM >= 140000
#include "utils/wait_event.h"
#endif
#if PG_VERSION_NUM >= 160000
#include "utils/guc_hooks.h"
#endif

// The compiler rejects a second declaration with another type. These differ on purpose, and are checked below.
#define ProcessUtility_hook guard_ProcessUtility_hook
#define standard_ProcessUtility guard_standard_ProcessUtility
#define post_parse_analyze_hook guard_post_parse_analyze_hook
#define GetFlushRecPtr guard_GetFlushRecPtr
#define ExecutorRun_hook guard_ExecutorRun_hook
#define standard_ExecutorRun guard_standard_ExecutorRun
#define XLogRegisterData guard_XLogRegisterData
#include "../lib/server.h"
#undef ExecutorRun_hook
#undef standard_ExecutorRun
#undef XLogRegisterData
#undef ProcessUtility_hook
#undef standard_ProcessUtility
#undef post_parse_analyze_hook
#undef GetFlushRecPtr

#define SAME_TYPE(symbol, type) _Static_assert(__builtin_types_compatible_p(__typeof__(symbol), type), #symbol)
#define SAME_VALUE(ours, theirs) _Static_assert((int)ours == (int)theirs, #theirs)

#if PG_VERSION_NUM >= 140000
typedef void utility(PlannedStmt *, const char *, bool, ProcessUtilityContext, ParamListInfo, QueryEnvironment *,
                     DestReceiver *, QueryCompletion *);
#else
typedef void utility(PlannedStmt *, const char *, ProcessUtilityContext, ParamListInfo, QueryEnvironment *,
                     DestReceiver *, QueryCompletion *);
#endif
SAME_TYPE(standard_ProcessUtility, utility);
SAME_TYPE(ProcessUtility_hook, utility *);

#if PG_VERSION_NUM >= 190000
typedef void analysis(ParseState *, Query *, const JumbleState *);
#elif PG_VERSION_NUM >= 140000
typedef void analysis(ParseState *, Query *, JumbleState *);
#else
typedef void analysis(ParseState *, Query *);
#endif
SAME_TYPE(post_parse_analyze_hook, analysis *);

#if PG_VERSION_NUM >= 150000
SAME_TYPE(GetFlushRecPtr, __typeof__(guard_GetFlushRecPtr));
#else
SAME_TYPE(GetFlushRecPtr, uint64_t(void));
#endif

#if PG_VERSION_NUM >= 180000
typedef void run(QueryDesc *, ScanDirection, uint64);
SAME_TYPE(XLogRegisterData, __typeof__(guard_XLogRegisterData));
#else
typedef void run(QueryDesc *, ScanDirection, uint64, bool);
#if PG_VERSION_NUM >= 160000
SAME_TYPE(XLogRegisterData, void(char *, uint32));
#else
SAME_TYPE(XLogRegisterData, void(char *, int));
#endif
#endif
SAME_TYPE(standard_ExecutorRun, run);
SAME_TYPE(ExecutorRun_hook, run *);

_Static_assert((int)ANY_USER_TIMEOUT >= (int)USER_TIMEOUT, "RegisterTimeout chooses a free ID");
SAME_VALUE(XLOG_MANAGER, RM_XLOG_ID);
SAME_VALUE(NOOP_RECORD, XLOG_NOOP);
SAME_VALUE(UNIMPORTANT_RECORD, XLOG_MARK_UNIMPORTANT);
SAME_VALUE(COMMIT, XACT_EVENT_COMMIT);
SAME_VALUE(ABORT, XACT_EVENT_ABORT);
SAME_VALUE(PREPARE, XACT_EVENT_PREPARE);
SAME_VALUE(PRE_COMMIT, XACT_EVENT_PRE_COMMIT);
SAME_VALUE(PRE_PREPARE, XACT_EVENT_PRE_PREPARE);
SAME_VALUE(OFF, SYNCHRONOUS_COMMIT_OFF);
SAME_VALUE(LOCAL_FLUSH, SYNCHRONOUS_COMMIT_LOCAL_FLUSH);
SAME_VALUE(REMOTE_FLUSH, SYNCHRONOUS_COMMIT_REMOTE_FLUSH);
SAME_VALUE(INTERNAL_CONTEXT, PGC_INTERNAL);
SAME_VALUE(SIGHUP_CONTEXT, PGC_SIGHUP);
SAME_VALUE(SUPERUSER_CONTEXT, PGC_SUSET);
SAME_VALUE(WAIT_LOCK, PG_WAIT_LOCK);
SAME_VALUE(FUNCTION_EXECUTE, OAT_FUNCTION_EXECUTE);
SAME_VALUE(TERMINATE_BACKEND, F_PG_TERMINATE_BACKEND);
#if PG_VERSION_NUM >= 140000
SAME_VALUE(NEXTVAL, F_NEXTVAL);
#else
SAME_VALUE(NEXTVAL, F_NEXTVAL_OID);
#endif

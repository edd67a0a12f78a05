package event

// turnOnRewind is the action that spares a diverged master its base backup.
var turnOnRewind = Action{
	Do:      "let pg_rewind discard what only the old master has",
	Command: `stolonctl update --patch '{"usePgrewind":true}'`,
}

// doctorProblems has the problems that only "stolonctl doctor" reports.
var doctorProblems = []Definition{
	// Failover.
	{
		Name: "NoSuccessor", Code: "no-successor", Class: ClassProblem, Severity: Critical,
		Text:    "no keeper could take over from the master",
		Message: "If the master {keeper} died now, no keeper would take over: {reason}.",
		Params:  []string{"keeper", "reason"},
	},
	{
		Name: "NoSpareSyncStandby", Code: "no-spare-sync-standby", Class: ClassProblem, Severity: Warning,
		Text: "writes block if one more standby fails",
		Message: "If one more standby failed, every write would wait (minSynchronousStandbys: {required}, " +
			"available standbys: {available}).",
		Params: []string{"required", "available"},
	},
	{
		Name: "FailoverLeavesZone", Code: "failover-leaves-zone", Class: ClassProblem, Severity: Note,
		Text:    "no keeper in the master's zone could take over",
		Message: "Every failover would move the master out of zone {zone}, because only {keepers} could take over.",
		Params:  []string{"zone", "keepers"},
		Remedy: []Action{{
			Do: "if clients need the master in that zone, run a standby there; " +
				"with synchronous replication, raise maxSynchronousStandbys until commits wait for it too",
		}},
	},
	{
		Name: "StandbysLag", Code: "standbys-lag", Class: ClassProblem, Severity: Warning,
		Text:    "a failover would lose 16 MB of WAL or more",
		Message: "If the master died now, {size} of WAL would be lost, because {keeper} is that far behind.",
		Params:  []string{"size", "keeper"},
		Remedy:  []Action{{Do: "check the network between them, and the standby's disk"}},
	},
	{
		Name: "Asynchronous", Code: "asynchronous", Class: ClassProblem, Severity: Note,
		Text:    "a failover may lose commits",
		Message: "Replication is asynchronous. A failover loses the commits that the new master has not received.",
		Remedy: []Action{
			{
				Do:      "make commits wait for a standby, if you have three or more keepers",
				Command: `stolonctl update --patch '{"synchronousReplication": true}'`,
			},
		},
	},
	{
		Name: "SpecConflict", Code: "spec-conflict", Class: ClassProblem, Severity: Warning,
		Text:    "settings of the cluster spec conflict; a note if that is harmless",
		Message: "Cluster spec: {conflict}",
		Params:  []string{"conflict"},
	},

	// The store.
	{
		Name: "StoreUnknown", Code: "store-unknown", Class: ClassProblem, Severity: Note,
		Text:    "the store doesn't list its members, or their status can't be queried",
		Message: "The members of the store can't be checked: {error}.",
		Params:  []string{"error"},
	},
	{
		Name: "StoreMemberSilent", Code: "store-member-unreachable", Class: ClassProblem, Severity: Warning,
		Text:    "a member of the store is unreachable; critical if no other may fail",
		Message: "{count} of {total} members of the store are down or cut off: {members}. {consequence}.",
		Params:  []string{"count", "total", "members", "consequence"},
		Remedy:  []Action{{Do: "start or reconnect them, or replace them if they are permanently lost"}},
	},
	{
		Name: "StoreNotRedundant", Code: "store-not-redundant", Class: ClassProblem, Severity: Warning,
		Text:    "the store has fewer than three members",
		Message: "The store has only {members}. While one is down, a failed master is not replaced.",
		Params:  []string{"members"},
		Remedy:  []Action{{Do: "run three members on three machines"}},
	},
	{
		Name: "StoreEndpoints", Code: "store-endpoints", Class: ClassProblem, Severity: Warning,
		Text:    "a daemon's endpoints are not those of etcd's members; a note if they may be other names for them",
		Message: "The --store-endpoints of {processes} are {endpoints}, but etcd's members are at {members}.",
		Params:  []string{"processes", "endpoints", "members"},
		Remedy:  []Action{{Do: "list all members in --store-endpoints, so that the loss of one cuts no daemon off"}},
	},
	{
		Name: "StoreVersion", Code: "store-version", Class: ClassProblem, Severity: Warning,
		Text:    "this release of etcd has a known bug; a note if it only affects permissions",
		Message: "etcd has a known bug: {bug} ({members}).",
		Params:  []string{"bug", "members"},
		Remedy:  []Action{{Do: "upgrade etcd, one member after the other, to 3.6.9 or 3.5.30, or later"}},
	},
	{
		Name: "StoreAlarm", Code: "store-alarm", Class: ClassProblem, Severity: Critical,
		Text:    "etcd has raised an alarm",
		Message: "Member {member} of the store has raised the alarm {alarm}.",
		Params:  []string{"member", "alarm"},
	},
	{
		Name: "StoreFillsUp", Code: "store-nearly-full", Class: ClassProblem, Severity: Warning,
		Text: "a member of etcd has used 80 % of its quota",
		Message: "Member {member} of the store uses {size} of its quota of {quota}. When that is used up, the " +
			"store accepts no writes.",
		Params: []string{"member", "size", "quota"},
		Remedy: []Action{
			{
				Do:      "defragment the members, after they have run with --auto-compaction-retention 1h",
				Command: "etcdctl defrag --cluster",
			},
		},
	},
	{
		Name: "StoreSlow", Code: "store-slow", Class: ClassProblem, Severity: Warning,
		Text: "a write to the store takes 100 ms or more; critical from 1 s",
		Message: "A write to the store takes {latency}. This makes each failover slower. Under load the proxies' " +
			"checks may time out, and clients then depend on every keeper.",
		Params: []string{"latency"},
		Remedy: []Action{{Do: "give the store a disk of its own that flushes in a few milliseconds"}},
	},

	// PostgreSQL.
	{
		Name: "DiskFillsUp", Code: "disk-space-low", Class: ClassProblem, Severity: Warning,
		Text:    "a disk has under 10 % free; critical under 3 %",
		Message: "Keeper {keeper} has only {free} of {total} free at {path}. PostgreSQL stops when it is full.",
		Params:  []string{"keeper", "free", "total", "path"},
	},
	{
		Name: "LowSpaceForBaseBackup", Code: "low-space-for-base-backup", Class: ClassProblem, Severity: Warning,
		Text: "a keeper has no space for a base backup next to its own data",
		Message: "These keepers have no space for a copy of the master's data beside their own: " +
			"{keepers}. If they need a copy after a failover, they can't rejoin.",
		Params: []string{"keepers"},
		Remedy: []Action{
			{Do: "free space, or start them with --resync-without-aside, which deletes the old data first"},
		},
	},
	{
		Name: "LowSpaceAfterCrash", Code: "low-space-after-crash", Class: ClassProblem, Severity: Warning,
		Text: "usePgrewind is off, and a keeper has no space for the base backup that a crash can cost",
		Message: "Because usePgrewind is off, a master that crashes may need a base backup beside its old data. These " +
			"keepers have no space for that, and would stay down until you act: {keepers}.",
		Params: []string{"keepers"},
		Remedy: []Action{turnOnRewind, {Do: "otherwise, enlarge their disks"}},
	},
	{
		Name: "LowSpaceForRewind", Code: "low-space-for-rewind", Class: ClassProblem, Severity: Warning,
		Text: "a keeper has no space for the WAL that pg_rewind copies",
		Message: "pg_rewind copies the new master's WAL before it removes the old one's. These keepers have no space " +
			"for that: {keepers}. After a crash they may need a base backup, even with usePgrewind.",
		Params: []string{"keepers"},
		Remedy: []Action{{Do: "enlarge those disks, or keep less WAL (max_wal_size, wal_keep_size, maxRetainedWal)"}},
	},
	{
		Name: "NoArchive", Code: "no-archive", Class: ClassProblem, Severity: Warning,
		Text: "the cluster doesn't archive its WAL",
		Message: "The cluster doesn't archive its WAL. Standbys replicate a DROP TABLE at once, and no backup " +
			"can be recovered to the moment before it.",
		Remedy: []Action{
			{Do: "set up backups with archive_mode and archive_command (doc/operations/pitr.md)"},
			{Do: "accept this", Command: `stolonctl update --patch '{"pgParameters": {"archive_mode": "off"}}'`},
		},
	},
	{
		Name: "UnlimitedSlots", Code: "unlimited-slots", Class: ClassProblem, Severity: Warning,
		Text: "max_slot_wal_keep_size is not set",
		Message: "Without max_slot_wal_keep_size, the replication slot of a standby that is down retains WAL " +
			"until the master's disk is full.",
	},
	{
		Name: "NoWALRetention", Code: "no-wal-retention", Class: ClassProblem, Severity: Note,
		Text: "maxRetainedWal is not set, or there is no free replication slot for it",
		Message: "After a change of master, an absent keeper may need a base backup, and the client of a slot may " +
			"miss WAL, because {cause}.",
		Params: []string{"cause"},
	},
	{
		Name: "WraparoundNears", Code: "wraparound-nears", Class: ClassProblem, Severity: Warning,
		Text: "a database has a billion transaction IDs or multixact IDs that VACUUM has not frozen",
		Message: "Database {database} has used {millions} million {kind} IDs since the oldest that VACUUM has not " +
			"frozen. Shortly before 2147 million, PostgreSQL rejects writes, and no change of master helps.",
		Params: []string{"database", "millions", "kind"},
	},
	{
		Name: "SlotHoldsWAL", Code: "slot-holds-wal", Class: ClassProblem, Severity: Warning,
		Text:    "an inactive replication slot retains 256 MB of WAL or more",
		Message: "Replication slot {slot} on keeper {keeper} is unused, but retains {size} of WAL. It can fill the disk.",
		Params:  []string{"slot", "keeper", "size"},
	},
	{
		Name: "OldDataKept", Code: "old-data-kept", Class: ClassProblem, Severity: Note,
		Text: "a keeper keeps a data directory that it has set aside",
		Message: "Keeper {keeper} has set old data aside in {path} ({details}). It may hold commits that the cluster " +
			"lacks, in which case the keeper never deletes it.",
		Params: []string{"keeper", "path", "details"},
		Remedy: []Action{{Do: "if rows are missing, look for them there (doc/operations/troubleshooting.md#old-data)"}},
	},
	{
		Name: "UnsafeParameter", Code: "unsafe-parameter", Class: ClassProblem, Severity: Critical,
		Text:    "fsync or full_page_writes is off",
		Message: "{parameter} is off ({keepers}): {consequence}.",
		Params:  []string{"parameter", "keepers", "consequence"},
	},
	{
		Name: "AsyncCommits", Code: "asynchronous-commits", Class: ClassProblem, Severity: Warning,
		Text:    "in a synchronous cluster, a role or database has synchronous_commit off or local, or a subscription local",
		Message: "Because of its synchronous_commit, the commits of {object} wait for no standby. A failover may lose them.",
		Params:  []string{"object"},
	},
	{
		Name: "UnlistedReplica", Code: "unlisted-replica", Class: ClassProblem, Severity: Warning,
		Text: "synchronous_commit is remote_apply, but the read-only port leads to a standby for which no commit waits",
		Message: "Despite remote_apply, a client of the read-only port may miss its own write, " +
			"because commits don't wait for {keepers}.",
		Params: []string{"keepers"},
	},
	{
		Name: "PartialRemoteApply", Code: "partial-remote-apply", Class: ClassProblem, Severity: Warning,
		Text: "a subscription, role or database has synchronous_commit remote_apply, but pgParameters doesn't",
		Message: "The commits of {object} wait for a standby's replay (synchronous_commit is remote_apply). " +
			"The keepers know that only from pgParameters, so a query that blocks the replay blocks these commits.",
		Params: []string{"object"},
	},
	{
		Name: "StandbyUnreachable", Code: "standby-unreachable", Class: ClassProblem, Severity: Warning,
		Text:    "a keeper can't log in at a standby as the replication role",
		Message: "Keeper {keeper} could not stream from {standby} if that became the master: {error}.",
		Params:  []string{"keeper", "standby", "error"},
		Remedy:  []Action{{Do: "check the replication role's password, the certificates, the names and the firewalls"}},
	},
	{
		Name: "ExtensionMissing", Code: "extension-missing", Class: ClassProblem, Severity: Warning,
		Text: "the master lacks the files of an installed extension",
		Message: "Keeper {keeper} lacks files of these installed extensions: {extensions}. " +
			"Statements that need those files fail.",
		Params: []string{"keeper", "extensions"},
		Remedy: []Action{{Do: "install the same packages of extensions on all keepers"}},
	},
	{
		Name: "SuccessorIsDelayed", Code: "successor-delayed", Class: ClassProblem, Severity: Warning,
		Text: "recovery_min_apply_delay delays the standby that would take over",
		Message: "Every standby has a recovery_min_apply_delay of {delay}. So {keeper} must replay the WAL of that " +
			"time before it can take over, and a switchover is refused.",
		Params: []string{"delay", "keeper"},
	},
	{
		Name: "ReadOnlyDatabase", Code: "read-only-database", Class: ClassProblem, Severity: Warning,
		Text:    "default_transaction_read_only is on in a database",
		Message: "Writes fail, because default_transaction_read_only is on in these databases: {databases}.",
		Params:  []string{"databases"},
		Remedy:  []Action{{Do: "reset it in pgParameters, or with ALTER DATABASE or ALTER ROLE ALL"}},
	},
	{
		Name: "StandbyHasLowerLimits", Code: "standby-has-lower-limits", Class: ClassProblem, Severity: Warning,
		Text: "a limit such as max_connections is lower on a standby than on the master",
		Message: "Keeper {keeper} has lower limits than the master: {limits}. It may stop replaying WAL, and as " +
			"the master it would refuse clients.",
		Params: []string{"keeper", "limits"},
	},
	{
		Name: "RestartPending", Code: "restart-pending", Class: ClassProblem, Severity: Note,
		Text: "a changed parameter waits for a restart",
		Message: "A changed parameter waits for a restart of PostgreSQL ({keepers}). It will take effect at the " +
			"next restart, such as after a crash.",
		Params: []string{"keepers"},
	},
	{
		Name: "RewindOff", Code: "rewind-off", Class: ClassProblem, Severity: Note,
		Text: "usePgrewind is off, so a crash of the master can cost a base backup",
		Message: "Because usePgrewind is off, a master that crashes must copy all data if its successor lacks some of " +
			"its WAL, or if it has neither checksums nor wal_log_hints. Synchronous commits wait for that copy if no " +
			"other standby is left.",
		Remedy: []Action{turnOnRewind},
	},
	{
		Name: "RewindImpossible", Code: "rewind-impossible", Class: ClassProblem, Severity: Warning,
		Text: "usePgrewind is set, but the data has neither checksums nor wal_log_hints",
		Message: "usePgrewind is set, but pg_rewind can't work ({keepers}), because the data has no checksums and " +
			"wal_log_hints is off. After a failover all data may have to be copied.",
		Params: []string{"keepers"},
		Remedy: []Action{{Do: "restart PostgreSQL there, which turns wal_log_hints on"}},
	},
	{
		Name: "NoDataChecksums", Code: "no-data-checksums", Class: ClassProblem, Severity: Note,
		Text:    "the data has no checksums",
		Message: "The data has no checksums ({keepers}). Corruption by a disk goes unnoticed and gets into backups.",
		Params:  []string{"keepers"},
		Remedy: []Action{
			{Do: "enable them when you next create a cluster (newConfig.dataChecksums)"},
		},
	},
	{
		Name: "MD5Passwords", Code: "md5-passwords", Class: ClassProblem, Severity: Note,
		Text:    "passwords are stored as MD5",
		Message: "{passwordsAre} stored as MD5, which is insecure. PostgreSQL will drop support for it.",
		Params:  []string{"passwordsAre"},
		Remedy: []Action{
			{Do: "set these passwords again. For stolon's own roles, start the keepers with --pg-su-auth-method " +
				"and --pg-repl-auth-method scram-sha-256"},
		},
	},

	// Processes and machines.
	{
		Name: "SameMachine", Code: "same-machine", Class: ClassProblem, Severity: Warning,
		Text:    "two keepers, all sentinels or all proxies run on one machine",
		Message: "{processes} run on the same machine ({uids}). If it fails, {consequence}.",
		Params:  []string{"processes", "uids", "consequence"},
		Remedy:  []Action{{Do: "run them on different machines"}},
	},
	{
		Name: "SingleProcess", Code: "single-process", Class: ClassProblem, Severity: Warning,
		Text:    "there is only one sentinel, or only one proxy",
		Message: "There is only one {kind}, {uid}. While it is down, {consequence}.",
		Params:  []string{"kind", "uid", "consequence"},
		Remedy:  []Action{{Do: "start a second one on another machine"}},
	},
	{
		Name: "StrictAccessBypassed", Code: "strict-access-bypassed", Class: ClassProblem, Severity: Warning,
		Text: "a proxy on a keeper's host defeats the strict access mode",
		Message: "Every client can log in as the {role}, given its password, through the proxies on keepers' hosts " +
			"({proxies}). PostgreSQL sees a keeper's address, which defaultSUReplAccessMode strict admits before pgHBA applies.",
		Params: []string{"role", "proxies", "flag"},
		Remedy: []Action{
			{Do: "start the keepers with {flag} cert (doc/operations/ssl.md), or move these proxies to other hosts"},
		},
	},
	{
		Name: "ProxyNotEnabled", Code: "proxy-not-enabled", Class: ClassProblem, Severity: Warning,
		Text:    "a proxy is running, but no sentinel has enabled it",
		Message: "Proxy {proxy} is running, but no sentinel has enabled it yet, so its clients can't connect.",
		Params:  []string{"proxy"},
	},
	{
		Name: "ClocksDiffer", Code: "clocks-differ", Class: ClassProblem, Severity: Warning,
		Text: "the clock of a process is off by 1 s or more; a note if it is that of stolonctl",
		Message: "Clocks differ: {offsets}. stolon doesn't depend on them, but after a failover now() jumps, and " +
			"certificates may be rejected.",
		Params: []string{"offsets"},
		Remedy: []Action{{
			Do:      "check on these machines whether the time is synchronized",
			Command: "timedatectl"},
		},
	},
	{
		Name: "VersionsDiffer", Code: "versions-differ", Class: ClassProblem, Severity: Note,
		Text:    "processes run different versions of stolon or of PostgreSQL",
		Message: "Processes run different versions of {program}: {versions}.",
		Params:  []string{"program", "versions"},
		Remedy:  []Action{{Do: "finish the upgrade"}},
	},
}

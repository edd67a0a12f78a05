package event

// Problems that only "stolonctl doctor" finds: failover.
const (
	NoSuccessor        Code = "no-successor"
	NoSpareSyncStandby Code = "no-spare-sync-standby"
	FailoverLeavesZone Code = "failover-leaves-zone"
	StandbysLag        Code = "standbys-lag"
	Asynchronous       Code = "asynchronous"
	SpecConflict       Code = "spec-conflict"
)

// Problems that only "stolonctl doctor" finds: the store.
const (
	StoreUnknown      Code = "store-unknown"
	StoreMemberSilent Code = "store-member-unreachable"
	StoreNotRedundant Code = "store-not-redundant"
	StoreVersion      Code = "store-version"
	StoreAlarm        Code = "store-alarm"
	StoreFillsUp      Code = "store-nearly-full"
	StoreSlow         Code = "store-slow"
)

// Problems that only "stolonctl doctor" finds: PostgreSQL.
const (
	DiskFillsUp           Code = "disk-space-low"
	LowSpaceForBaseBackup Code = "low-space-for-base-backup"
	NoArchive             Code = "no-archive"
	UnlimitedSlots        Code = "unlimited-slots"
	SlotHoldsWAL          Code = "slot-holds-wal"
	OldDataKept           Code = "old-data-kept"
	UnsafeParameter       Code = "unsafe-parameter"
	AsyncCommits          Code = "asynchronous-commits"
	PartialRemoteApply    Code = "partial-remote-apply"
	CollationMismatch     Code = "collation-mismatch"
	ReadOnlyDatabase      Code = "read-only-database"
	StandbyHasLowerLimits Code = "standby-has-lower-limits"
	RestartPending        Code = "restart-pending"
	RewindImpossible      Code = "rewind-impossible"
	NoDataChecksums       Code = "no-data-checksums"
	MD5Passwords          Code = "md5-passwords"
)

// Problems that only "stolonctl doctor" finds: processes and machines.
const (
	SameMachine          Code = "same-machine"
	SingleProcess        Code = "single-process"
	ProxyNotEnabled      Code = "proxy-not-enabled"
	StrictAccessBypassed Code = "strict-access-bypassed"
	ClocksDiffer         Code = "clocks-differ"
	VersionsDiffer       Code = "versions-differ"
)

var doctorProblems = []Definition{
	{
		Code: NoSuccessor, Class: ClassProblem, Severity: Critical,
		Text:    "no keeper could take over from the master",
		Message: "If the master {keeper} died now, no keeper would take over: {reason}.",
		Params:  []string{"keeper", "reason"},
	},
	{
		Code: NoSpareSyncStandby, Class: ClassProblem, Severity: Warning,
		Text: "writes block if one more standby fails",
		Message: "If one more standby failed, every write would wait (minSynchronousStandbys: {required}, " +
			"available standbys: {available}).",
		Params: []string{"required", "available"},
	},
	{
		Code: FailoverLeavesZone, Class: ClassProblem, Severity: Note,
		Text:    "no keeper in the master's zone could take over",
		Message: "Every failover would move the master out of zone {zone}, because only {keepers} could take over.",
		Params:  []string{"zone", "keepers"},
		Remedy: []Action{{
			Do: "if clients need the master in that zone, run a standby there; " +
				"with synchronous replication, raise maxSynchronousStandbys until commits wait for it too",
		}},
	},
	{
		Code: StandbysLag, Class: ClassProblem, Severity: Warning,
		Text:    "a failover would lose 16 MB of WAL or more",
		Message: "If the master died now, {size} of WAL would be lost, because {keeper} is that far behind.",
		Params:  []string{"size", "keeper"},
		Remedy:  []Action{{Do: "check the network between them, and the standby's disk"}},
	},
	{
		Code: Asynchronous, Class: ClassProblem, Severity: Note,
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
		Code: SpecConflict, Class: ClassProblem, Severity: Warning,
		Text:    "settings of the cluster spec conflict; a note if that is harmless",
		Message: "Cluster spec: {conflict}",
		Params:  []string{"conflict"},
	},

	{
		Code: StoreUnknown, Class: ClassProblem, Severity: Note,
		Text:    "the store doesn't list its members",
		Message: "The members of the store can't be checked: {error}.",
		Params:  []string{"error"},
	},
	{
		Code: StoreMemberSilent, Class: ClassProblem, Severity: Warning,
		Text:    "a member of the store is unreachable; critical if no other may fail",
		Message: "{count} of {total} members of the store don't answer: {members}. {consequence}.",
		Params:  []string{"count", "total", "members", "consequence"},
		Remedy:  []Action{{Do: "start them, or replace them if they are permanently lost"}},
	},
	{
		Code: StoreNotRedundant, Class: ClassProblem, Severity: Warning,
		Text:    "the store has fewer than three members",
		Message: "The store has only {members}. While one is down, a failed master is not replaced.",
		Params:  []string{"members"},
		Remedy:  []Action{{Do: "run three members on three machines"}},
	},
	{
		Code: StoreVersion, Class: ClassProblem, Severity: Warning,
		Text:    "this release of etcd has a known bug; a note if it only affects permissions",
		Message: "etcd has a known bug: {bug} ({members}).",
		Params:  []string{"bug", "members"},
		Remedy:  []Action{{Do: "upgrade etcd, one member after the other, to 3.6.9 or 3.5.30, or later"}},
	},
	{
		Code: StoreAlarm, Class: ClassProblem, Severity: Critical,
		Text:    "etcd has raised an alarm",
		Message: "Member {member} of the store has raised the alarm {alarm}.",
		Params:  []string{"member", "alarm"},
	},
	{
		Code: StoreFillsUp, Class: ClassProblem, Severity: Warning,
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
		Code: StoreSlow, Class: ClassProblem, Severity: Warning,
		Text: "a write to the store takes 100 ms or more; critical from 1 s",
		Message: "A write to the store takes {latency}. This makes each failover slower. Under load the proxies' " +
			"checks may time out, and clients then depend on every keeper.",
		Params: []string{"latency"},
		Remedy: []Action{{Do: "give the store a disk of its own that flushes in a few milliseconds"}},
	},

	{
		Code: DiskFillsUp, Class: ClassProblem, Severity: Warning,
		Text:    "a disk has under 10 % free; critical under 3 %",
		Message: "Keeper {keeper} has only {free} of {total} free at {path}. PostgreSQL stops when it is full.",
		Params:  []string{"keeper", "free", "total", "path"},
	},
	{
		Code: LowSpaceForBaseBackup, Class: ClassProblem, Severity: Warning,
		Text: "a keeper has no space for a base backup next to its own data",
		Message: "These keepers have no space for a copy of the master's data ({size}) beside their own: " +
			"{keepers}. If they need a copy after a failover, they can't rejoin.",
		Params: []string{"size", "keepers"},
		Remedy: []Action{
			{Do: "free space, or start them with --resync-without-aside, which deletes the old data first"},
		},
	},
	{
		Code: NoArchive, Class: ClassProblem, Severity: Warning,
		Text: "the cluster doesn't archive its WAL",
		Message: "The cluster doesn't archive its WAL. Standbys replicate a DROP TABLE at once, and no backup " +
			"can be recovered to the moment before it.",
		Remedy: []Action{
			{Do: "set up backups with archive_mode and archive_command (doc/operations/pitr.md)"},
			{Do: "accept this", Command: `stolonctl update --patch '{"pgParameters": {"archive_mode": "off"}}'`},
		},
	},
	{
		Code: UnlimitedSlots, Class: ClassProblem, Severity: Warning,
		Text: "max_slot_wal_keep_size is not set",
		Message: "Without max_slot_wal_keep_size, the replication slot of a standby that is down retains WAL " +
			"until the master's disk is full.",
	},
	{
		Code: SlotHoldsWAL, Class: ClassProblem, Severity: Warning,
		Text:    "an inactive replication slot retains 256 MB of WAL or more",
		Message: "Replication slot {slot} on keeper {keeper} is unused, but retains {size} of WAL. It can fill the disk.",
		Params:  []string{"slot", "keeper", "size"},
	},
	{
		Code: OldDataKept, Class: ClassProblem, Severity: Note,
		Text: "a keeper keeps a data directory that it has set aside",
		Message: "Keeper {keeper} has set old data aside in {path} ({details}). It may hold commits that the cluster " +
			"lacks, and then it stays until you remove it.",
		Params: []string{"keeper", "path", "details"},
		Remedy: []Action{{Do: "if rows are missing, look for them there (doc/operations/failover.md, \"Old data\")"}},
	},
	{
		Code: UnsafeParameter, Class: ClassProblem, Severity: Critical,
		Text:    "fsync or full_page_writes is off",
		Message: "{parameter} is off ({keepers}): {consequence}.",
		Params:  []string{"parameter", "keepers", "consequence"},
	},
	{
		Code: AsyncCommits, Class: ClassProblem, Severity: Warning,
		Text:    "a subscription, role or database of a synchronous cluster has synchronous_commit off or local",
		Message: "Because of its synchronous_commit, the commits of {object} wait for no standby. A failover may lose them.",
		Params:  []string{"object"},
	},
	{
		Code: PartialRemoteApply, Class: ClassProblem, Severity: Warning,
		Text: "a subscription, role or database has synchronous_commit remote_apply, but pgParameters doesn't",
		Message: "The commits of {object} wait for a standby's replay (synchronous_commit is remote_apply). " +
			"The keepers know that only from pgParameters, so a query that blocks the replay blocks these commits.",
		Params: []string{"object"},
	},
	{
		Code: CollationMismatch, Class: ClassProblem, Severity: Warning,
		Text: "a standby has another version of libc or ICU than the master",
		Message: "Keeper {keeper} has other collations than the master ({versions}), and may sort text differently. " +
			"Its indexes on text may then miss rows and, once it is the master, accept duplicate keys.",
		Params: []string{"keeper", "versions"},
		Remedy: []Action{
			{Do: "install the same version of the operating system on all keepers"},
			{Do: "if this is an upgrade, run REINDEX in each database as soon as an upgraded keeper is the master"},
		},
	},
	{
		Code: ReadOnlyDatabase, Class: ClassProblem, Severity: Warning,
		Text:    "default_transaction_read_only is on in a database",
		Message: "Writes fail, because default_transaction_read_only is on in these databases: {databases}.",
		Params:  []string{"databases"},
		Remedy:  []Action{{Do: "reset it in pgParameters, or with ALTER DATABASE or ALTER ROLE ALL"}},
	},
	{
		Code: StandbyHasLowerLimits, Class: ClassProblem, Severity: Warning,
		Text: "a limit such as max_connections is lower on a standby than on the master",
		Message: "Keeper {keeper} has lower limits than the master: {limits}. It may stop replaying WAL, and as " +
			"the master it would refuse clients.",
		Params: []string{"keeper", "limits"},
	},
	{
		Code: RestartPending, Class: ClassProblem, Severity: Note,
		Text: "a changed parameter waits for a restart",
		Message: "A changed parameter waits for a restart of PostgreSQL ({keepers}). It will take effect at the " +
			"next restart, such as after a crash.",
		Params: []string{"keepers"},
	},
	{
		Code: RewindImpossible, Class: ClassProblem, Severity: Warning,
		Text: "usePgrewind is set, but the data has neither checksums nor wal_log_hints",
		Message: "usePgrewind is set, but pg_rewind can't work ({keepers}), because the data has no checksums and " +
			"wal_log_hints is off. After a failover all data may have to be copied.",
		Params: []string{"keepers"},
		Remedy: []Action{{Do: "restart PostgreSQL there, which turns wal_log_hints on"}},
	},
	{
		Code: NoDataChecksums, Class: ClassProblem, Severity: Note,
		Text:    "the data has no checksums",
		Message: "The data has no checksums ({keepers}). Corruption by a disk goes unnoticed and gets into backups.",
		Params:  []string{"keepers"},
		Remedy: []Action{
			{Do: "enable them when you next create a cluster (newConfig.dataChecksums)"},
		},
	},
	{
		Code: MD5Passwords, Class: ClassProblem, Severity: Note,
		Text:    "passwords are stored as MD5",
		Message: "{passwordsAre} stored as MD5, which is insecure. PostgreSQL will drop support for it.",
		Params:  []string{"passwordsAre"},
		Remedy: []Action{
			{Do: "set these passwords again. For stolon's own roles, start the keepers with --pg-su-auth-method " +
				"and --pg-repl-auth-method scram-sha-256"},
		},
	},

	{
		Code: SameMachine, Class: ClassProblem, Severity: Warning,
		Text:    "two keepers, all sentinels or all proxies run on one machine",
		Message: "{processes} run on the same machine ({uids}). If it fails, {consequence}.",
		Params:  []string{"processes", "uids", "consequence"},
		Remedy:  []Action{{Do: "run them on different machines"}},
	},
	{
		Code: SingleProcess, Class: ClassProblem, Severity: Warning,
		Text:    "there is only one sentinel, or only one proxy",
		Message: "There is only one {kind}, {uid}. While it is down, {consequence}.",
		Params:  []string{"kind", "uid", "consequence"},
		Remedy:  []Action{{Do: "start a second one on another machine"}},
	},
	{
		Code: StrictAccessBypassed, Class: ClassProblem, Severity: Warning,
		Text: "a proxy on a keeper's host defeats the strict access mode",
		Message: "Every client can log in as the {role}, given its password, through the proxies on keepers' hosts " +
			"({proxies}). PostgreSQL sees a keeper's address, which defaultSUReplAccessMode strict admits before pgHBA applies.",
		Params: []string{"role", "proxies", "flag"},
		Remedy: []Action{
			{Do: "start the keepers with {flag} cert (doc/operations/ssl.md), or move these proxies to other hosts"},
		},
	},
	{
		Code: ProxyNotEnabled, Class: ClassProblem, Severity: Warning,
		Text:    "a proxy is running, but no sentinel has enabled it",
		Message: "Proxy {proxy} is running, but no sentinel has enabled it yet, so its clients can't connect.",
		Params:  []string{"proxy"},
	},
	{
		Code: ClocksDiffer, Class: ClassProblem, Severity: Warning,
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
		Code: VersionsDiffer, Class: ClassProblem, Severity: Note,
		Text:    "processes run different versions of stolon or of PostgreSQL",
		Message: "Processes run different versions of {program}: {versions}.",
		Params:  []string{"program", "versions"},
		Remedy:  []Action{{Do: "finish the upgrade"}},
	},
}

package event

// statusProblems has the problems that "stolonctl status" derives from the store.
var statusProblems = []Definition{
	{
		Name: "ClusterPaused", Code: "paused", Class: ClassProblem, Severity: Warning,
		Text: "the cluster is paused",
		Message: "The cluster was paused {age} ago by {by}{remaining}: no master is replaced, and keepers neither " +
			"start nor stop PostgreSQL.",
		Params: []string{"age", "by", "remaining"},
		Remedy: []Action{{Do: "end the pause", Command: "stolonctl resume"}},
	},
	{
		Name: "PauseIgnored", Code: "pause-ignored", Class: ClassProblem, Severity: Warning,
		Text:    "a process of 0.17 ignores the pause",
		Message: "The pause has no effect on {processes}, which {run} a version without pauses.",
		Params:  []string{"processes", "run"},
	},
	{
		Name: "MasterGone", Code: "master-keeper-down", Class: ClassProblem, Severity: Critical,
		Text:    "the master's keeper is stopped, dead or silent",
		Message: "The master's keeper, {keeper}, {absence}.",
		Params:  []string{"keeper", "absence"},
	},
	{
		Name: "KeeperGone", Code: "keeper-down", Class: ClassProblem, Severity: Warning,
		Text:    "another keeper is stopped, dead or silent",
		Message: "Keeper {keeper} {absence}.",
		Params:  []string{"keeper", "absence"},
	},
	{
		Name: "PostgresDown", Code: "postgresql-down", Class: ClassProblem, Severity: Critical,
		Text:    "a keeper is running, but its PostgreSQL is not ready",
		Message: "PostgreSQL on keeper {keeper} {state}.",
		Params:  []string{"keeper", "state"},
	},
	{
		Name: "StandbyWithoutWAL", Code: "standby-without-wal", Class: ClassProblem, Severity: Warning,
		Text: "a standby receives no WAL from the master",
	},
	{
		Name: "CollationMismatch", Code: "collation-mismatch", Class: ClassProblem, Severity: Warning,
		Text: "a standby has another version of libc or ICU than the master, and the data uses that library",
		Message: "Keeper {keeper} {defects}. Its indexes on text may miss rows and accept duplicate keys, " +
			"so it gets no readers, and only --force makes it the master.",
		Params: []string{"keeper", "defects"},
		Remedy: []Action{{Do: "install the same release of the operating system on all keepers"}},
	},
	{
		Name: "ParameterMismatch", Code: "parameter-mismatch", Class: ClassProblem, Severity: Warning,
		Text:    "a standby lacks a time zone or a locale that the master uses as the value of a parameter",
		Message: "Keeper {keeper} {defects}. So it gets no readers, and only --force makes it the master.",
		Params:  []string{"keeper", "defects"},
		Remedy: []Action{
			{Do: "install the time zone or the locale there, and restart that keeper; or use a value that all machines have"},
		},
	},
	{
		Name: "StandbyCannotServe", Code: "standby-cannot-serve", Class: ClassProblem, Severity: Warning,
		Text:    "a login, a database, a locale or an extension works on the master, and not on a standby",
		Message: "Keeper {keeper} {defects}. A failover prefers other standbys, and a switchover to it needs --force.",
		Params:  []string{"keeper", "defects"},
		Remedy:  []Action{{Do: "install the same packages and locales there as on the master"}},
	},
	{
		Name: "MasterCannotServe", Code: "master-cannot-serve", Class: ClassProblem, Severity: Critical,
		Text:    "a database, a locale or a role's library doesn't work on the master",
		Message: "The master on keeper {keeper} doesn't serve all clients: {failure}.",
		Params:  []string{"keeper", "failure"},
	},
	{
		Name: "ProxyExcluded", Code: "proxy-excluded", Class: ClassProblem, Severity: Warning,
		Text: "pgHBA admits the addresses of other proxies, and not this one's",
		Message: "Proxy {proxy} connects from {address}. pgHBA has a line for \"{database} {user}\" that admits other " +
			"proxies, but none for that address.",
		Params: []string{"proxy", "address", "user", "database"},
		Remedy: []Action{{Do: "add that address to pgHBA", Command: "stolonctl edit"}},
	},
	{
		Name: "InodesRunOut", Code: "inodes-run-out", Class: ClassProblem, Severity: Warning,
		Text: "a volume has less than 5 % of its inodes left",
		Message: "The disk of keeper {keeper} at {path} has {free} of {total} inodes left. Without them PostgreSQL can " +
			"create no table and no WAL file, however much space is free.",
		Params: []string{"keeper", "path", "free", "total"},
	},
	{
		Name: "CertificateExpires", Code: "certificate-expires", Class: ClassProblem, Severity: Warning,
		Text:    "a certificate has less than 30 days and a fifth of its lifetime left; critical once it has expired",
		Message: "The certificate in {source} of {processes} {expiry}. Whoever verifies it rejects it from then on.",
		Params:  []string{"source", "processes", "expiry"},
		Remedy:  []Action{{Do: "replace the file with a renewed certificate"}},
	},
	{
		Name: "UpdatePending", Code: "update-pending", Class: ClassProblem, Severity: Note,
		Text:    "another minor release of PostgreSQL is installed than the one that runs",
		Message: "Keeper {keeper} runs PostgreSQL {running}, but {installed} is installed, and waits for a restart.",
		Params:  []string{"keeper", "running", "installed"},
	},
	{
		Name: "DirectClientsUnprotected", Code: "direct-clients-unprotected", Class: ClassProblem, Severity: Warning,
		Text:    "directClients is set, but something that it needs is missing",
		Message: "Despite directClients, a replaced master may answer clients that bypass the proxies: {why}.",
		Params:  []string{"why"},
	},
	{
		Name: "NoCommitGuard", Code: "no-commit-guard", Class: ClassProblem, Severity: Warning,
		Text: "an instance of a synchronous cluster runs without the commit guard",
		Message: "PostgreSQL on keeper {keeper} runs without the commit guard. While it is the master, a failover can " +
			"lose commits whose wait for a standby was cancelled, and the rows of subscriptions.",
		Params: []string{"keeper"},
		Remedy: []Action{{Do: "the keeper loads the guard when it starts PostgreSQL, unless the keeper is outdated"}},
	},
	{
		Name: "LoginsFail", Code: "logins-fail", Class: ClassProblem, Severity: Warning,
		Text:    "new clients can't log in to a running PostgreSQL; critical on the master",
		Message: "New clients can't log in to PostgreSQL on keeper {keeper}: {reason}.",
		Params:  []string{"keeper", "reason"},
	},
	{
		Name: "WALMissing", Code: "wal-missing", Class: ClassProblem, Severity: Critical,
		Text: "a WAL segment that the master needs to recover from a crash has been deleted",
		Message: "The master {keeper} has lost WAL: its segment {segment} was deleted. It may not start again, and a " +
			"standby that has stopped at that segment may lack acknowledged commits.",
		Params: []string{"keeper", "segment"},
	},
	{
		Name: "CommitsFail", Code: "commits-fail", Class: ClassProblem, Severity: Critical,
		Text:    "the master commits nothing, for another reason than a synchronous standby",
		Message: "The master {keeper} has committed nothing for {duration}{cause}.",
		Params:  []string{"keeper", "duration", "cause"},
	},
	{
		Name: "CommitsSlow", Code: "commits-slow", Class: ClassProblem, Severity: Warning,
		Text:    "commits wait for seconds behind other WAL, because the master's disk or a standby is saturated",
		Message: "Commits on the master {keeper} have waited for {duration} behind other WAL, {cause}.",
		Params:  []string{"keeper", "duration", "cause"},
	},
	{
		Name: "MasterOverloaded", Code: "master-overloaded", Class: ClassProblem, Severity: Warning,
		Text: "the master's PostgreSQL gets so little processor time that its keeper's queries take seconds",
		Message: "The master {keeper} is short of processor time. It is not replaced, because its successor would get " +
			"the same load.",
		Params: []string{"keeper"},
	},
	{
		Name: "StandbySlow", Code: "standby-slow", Class: ClassProblem, Severity: Warning,
		Text:    "a synchronous standby, or every standby, confirms WAL slowly; a note if it has never been much faster",
		Message: "Standby {keeper} takes {duration} to confirm WAL, {effect}.",
		Params:  []string{"keeper", "duration", "effect"},
	},
	{
		Name: "ReplayStalled", Code: "replay-stalled", Class: ClassProblem, Severity: Warning,
		Text:    "a standby has WAL that it doesn't replay",
		Message: "Keeper {keeper} has replayed no WAL for {duration}, and {backlog} wait{cause}.",
		Params:  []string{"keeper", "duration", "backlog", "cause"},
	},
	{
		Name: "PrimaryLost", Code: "primary-lost", Class: ClassProblem, Severity: Critical,
		Text:    "a standby cluster receives no WAL from its primary",
		Message: "This standby cluster has received no WAL from its primary for {duration}{cause}.",
		Params:  []string{"duration", "cause"},
		Remedy: []Action{
			{Do: "check the network to the primary, standbyConfig in the cluster spec, and its role and slot there"},
		},
	},
	{
		Name: "ArchivingFails", Code: "archiving-fails", Class: ClassProblem, Severity: Warning,
		Text: "an instance's archiver fails, hangs or is too slow",
		Message: "Keeper {keeper} has not archived {backlog} of WAL for {duration}{cause}. That WAL fills its disk, " +
			"and may be missing from backups.",
		Params: []string{"keeper", "backlog", "duration", "cause"},
	},
	{
		Name: "NoProgress", Code: "no-progress", Class: ClassProblem, Severity: Warning,
		Text:    "a resync or a restore makes no progress",
		Message: "Keeper {keeper} is {activity}, but has shown no progress for {duration}. It may hang, or just be slow.",
		Params:  []string{"keeper", "activity", "duration"},
	},
	{
		Name: "MasterDamaged", Code: "master-damaged", Class: ClassProblem, Severity: Critical,
		Text: "base backups fail, because a page of the master has a wrong checksum",
		Message: "The data of the master {keeper} is damaged: a page{file} has a wrong checksum. So no base backup " +
			"succeeds, and {keepers} can't become a standby.",
		Params: []string{"keeper", "file", "keepers"},
	},
	{
		Name: "MasterFileUnusable", Code: "master-file-unusable", Class: ClassProblem, Severity: Warning,
		Text: "base backups fail, because the master can't read or send one of its files",
		Message: "The master {keeper} can't send one of its files: {error}. So no base backup succeeds, and {keepers} " +
			"can't become a standby.",
		Params: []string{"keeper", "error", "keepers"},
	},
	{
		Name: "MasterUnreachable", Code: "master-unreachable", Class: ClassProblem, Severity: Critical,
		Text:    "proxies can't reach the master",
		Message: "{proxies} can't reach the master {keeper} at {address}, so clients fail.",
		Params:  []string{"proxies", "keeper", "address"},
		Remedy: []Action{
			{Do: "check the network between them, such as firewalls, and whether max_connections is reached"},
		},
	},
	{
		Name: "NoProxy", Code: "no-proxy", Class: ClassProblem, Severity: Warning,
		Text: "no proxy reports; critical if there are silent proxies",
		Message: "No proxy reports. Either none runs and clients can't connect, or the proxies can't reach the store " +
			"and may still serve clients.",
	},
	{
		Name: "ProxyGone", Code: "proxy-down", Class: ClassProblem, Severity: Warning,
		Text: "a proxy is silent",
		Message: "Proxy {proxy} is silent. Either it has failed, or it can't reach the store and may still serve its " +
			"clients. A change of master may have to wait for it.",
		Params: []string{"proxy"},
	},
	{
		Name: "ProcessBlocked", Code: "process-blocked", Class: ClassProblem, Severity: Warning,
		Text:    "a process runs, but reports that it can't work",
		Message: "The {process} runs, but can't work: {reason}.",
		Params:  []string{"process", "reason"},
	},
	{
		Name: "LogStalled", Code: "log-stalled", Class: ClassProblem, Severity: Warning,
		Text:    "the standard error of a process has not been read for 10 s, or too slowly",
		Message: "The log of {process} is not read, or too slowly, so lines may be lost.{effect}",
		Params:  []string{"process", "effect"},
		Remedy: []Action{{
			Do: "repair the program that reads its standard error, such as journald or the container's log driver",
		}},
	},
	{
		Name: "NoLeader", Code: "no-leader", Class: ClassProblem, Severity: Critical,
		Text:    "no sentinel is leading",
		Message: "No sentinel is leading, so a master that fails now is not replaced.",
	},
	{
		Name: "NoStoreWrites", Code: "no-store-writes", Class: ClassProblem, Severity: Critical,
		Text: "no process writes to the store",
		Message: "No process has written to the store {duration}. Either the store accepts no writes, or all " +
			"processes are down or can't reach it.",
		Params: []string{"duration"},
	},
	{
		Name: "DuplicateKeeper", Code: "duplicate-keeper", Class: ClassProblem, Severity: Warning,
		Text: "a second keeper was started with the uid of a running one",
		Message: "keeper {uid} runs at {running}. Another one with its uid was started at {refused}, and has exited. " +
			"Was the machine cloned?",
		Params: []string{"uid", "running", "refused"},
		Remedy: []Action{{Do: "give the second one an empty data directory and a uid of its own"}},
	},
	{
		Name: "StrayKey", Code: "stray-key", Class: ClassProblem, Severity: Warning,
		Text: "a key in the sentinels' election never expires",
		Message: "key {key} has no lease and belongs to no candidate in the sentinels' election. Sentinels of 0.17 " +
			"wait for it forever. Delete it",
		Params: []string{"key"},
	},
	{
		Name: "ClusterDataInvalid", Code: "cluster-data-invalid", Class: ClassProblem, Severity: Critical,
		Text: "the cluster data is invalid",
	},
	{
		Name: "SpecProblem", Code: "cluster-spec", Class: ClassProblem, Severity: Warning,
		Text:    "a value of the cluster spec is not in effect",
		Message: "cluster spec: {reason}",
		Params:  []string{"reason"},
	},
	{
		Name: "NotArchiving", Code: "not-archiving", Class: ClassProblem, Severity: Warning,
		Text: "WAL is not archived, although archive_mode or archive_command is set",
	},
	{
		Name: "ArchiveBacklog", Code: "archive-backlog", Class: ClassProblem, Severity: Warning,
		Text: "WAL is not archived yet, but a running keeper has it",
	},
	{
		Name: "ArchiveGap", Code: "archive-gap", Class: ClassProblem, Severity: Warning,
		Text: "the archive may lack WAL of a former master that has not rejoined",
		Message: "The former master {keeper} has not rejoined. If it had unarchived WAL, the archive has a gap, " +
			"and a restore ends there.",
		Params: []string{"keeper"},
		Remedy: []Action{
			{Do: "start its keeper, if its disk still exists"},
			{Do: "otherwise take a new base backup and remove that keeper; archive_mode \"always\" prevents such gaps"},
		},
	},
	{
		Name: "DiskFails", Code: "disk-fails", Class: ClassProblem, Severity: Critical,
		Text:    "writes to a keeper's disk fail or never return",
		Message: "The disk of keeper {keeper} at {path} {symptom}.",
		Params:  []string{"keeper", "path", "symptom"},
		Remedy:  []Action{{Do: "see the kernel's messages about it on its machine", Command: "dmesg"}},
	},
	{
		Name: "DiskNearlyFull", Code: "disk-nearly-full", Class: ClassProblem, Severity: Critical,
		Text:    "a keeper's disk has less free space than minFreeDiskSpace",
		Message: "The disk of keeper {keeper} at {path} has less than {percent} % free. PostgreSQL may stop when it is full.",
		Params:  []string{"keeper", "path", "percent"},
	},
	{
		Name: "SlotFillsDisk", Code: "slot-fills-disk", Class: ClassProblem, Severity: Warning,
		Text: "a replication slot retains WAL of a quarter of the free space or more, or much WAL for a keeper that is down",
		Message: "Replication slot {slot} on keeper {keeper} retains {size} of WAL, because {cause}. " +
			"It fills the disk{free}.",
		Params: []string{"slot", "keeper", "size", "cause", "free"},
	},
	{
		Name: "WALGivenUp", Code: "wal-given-up", Class: ClassProblem, Severity: Warning,
		Text: "an instance no longer retains the WAL that an absent keeper or the client of a slot needs",
		Message: "The WAL for {consumer} was given up on {keepers}. It is retained only within maxRetainedWal, " +
			"max_slot_wal_keep_size and the free disk space.",
		Params: []string{"consumer", "keepers"},
	},
	{
		Name: "SlotNotSynced", Code: "slot-not-synced", Class: ClassProblem, Severity: Warning,
		Text:    "the master's successor has no copy of a logical failover slot",
		Message: "Keeper {keeper} would take over, but has no copy of these logical slots, which would be lost: {slots}.",
		Params:  []string{"keeper", "slots"},
	},
	{
		Name: "SlotWithoutFailover", Code: "slot-without-failover", Class: ClassProblem, Severity: Warning,
		Text:    "a logical slot is not copied to the standbys, because its consumer keeps the keeper from setting failover",
		Message: "The logical slot {slot} lacks the option failover, so a change of master would lose it.",
		Params:  []string{"slot"},
	},
	{
		Name: "SlotLost", Code: "slot-lost", Class: ClassProblem, Severity: Warning,
		Text:    "a logical slot was lost, and its consumer gets errors until an operator acknowledges the gap",
		Message: "The logical slot {slot} {cause}, so its consumer may have missed changes.",
		Params:  []string{"slot", "cause"},
	},

	{
		Name: "KeeperRefuses", Code: "keeper-refuses", Class: ClassProblem, Severity: Warning,
		Text:    "a keeper refuses to apply the cluster data",
		Message: "keeper {keeper}: {reason}",
		Params:  []string{"keeper", "reason"},
	},
}

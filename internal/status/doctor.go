package status

import (
	"cmp"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// Facts are the input of Examine. A check whose facts are unknown finds nothing.
type Facts struct {
	Status    Status
	Data      *cluster.ClusterData // must have passed ClusterData.Validate
	Keepers   map[string]cluster.KeeperInfo
	Sentinels map[string]cluster.SentinelInfo
	Proxies   map[string]cluster.ProxyInfo
	Store     Store
	// StoreTimeout is the caller's --store-timeout. The checks assume that the sentinels use the same value.
	StoreTimeout time.Duration
	// RestartInPlace is true if "stolonctl restart --pending" would need a switchover, and that would be refused.
	RestartInPlace bool
}

// Store describes the store.
type Store struct {
	Etcd    bool
	Members []Member // empty if unknown
	// Unknown is the error that prevented listing the members.
	Unknown string
	// WriteTime is the median latency of a few small writes; 0 if unknown.
	WriteTime time.Duration
}

// isConclusive reports whether the caller has found a member that is down, or knows that none is.
func (s Store) isConclusive() bool {
	isDown := func(m Member) bool { return m.Error != "" }
	isUnknown := func(m Member) bool { return m.Unknown != "" }
	return slices.ContainsFunc(s.Members, isDown) || (len(s.Members) > 0 && !slices.ContainsFunc(s.Members, isUnknown))
}

// Member is one server of the store.
type Member struct {
	Name    string
	Error   string // why the member counts as down; "" if it doesn't
	Unknown string // why the caller can't tell whether the member works; Error is then ""
	Denied  bool   // it has responded, but denies this user its version and size
	Version string // "" if unknown
	Learner bool   // a learner has no vote
	Alarms  []string
	URLs    []string // the client URLs that a member of etcd advertises
	Size    int64    // size of the member's database in bytes; 0 if unknown
	Quota   int64    // limit for Size; 0 if unknown
}

// doctorChecks are the checks of Examine. Problems of equal severity are listed in this order.
var doctorChecks = []func(Facts) []event.Problem{
	checkSuccessor,
	checkSpareSyncStandby,
	checkStoreQuorum,
	checkStoreEndpoints,
	checkEtcdVersions,
	checkStoreSpace,
	checkStoreLatency,
	checkDiskSpace,
	checkRejoinSpace,
	checkWraparound,
	checkArchiving,
	checkSlotLimit,
	checkRetention,
	checkInactiveSlots,
	checkAsides,
	checkUnsafeParameters,
	checkAsyncCommits,
	checkRemoteApply,
	checkReplicasAreListed,
	checkExtensions,
	checkApplyDelay,
	checkStandbysAsMasters,
	checkReadOnlyDatabases,
	checkStandbyLimits,
	checkPendingRestarts,
	checkRewind,
	checkSharedMachines,
	checkStrictAccess,
	checkRedundancy,
	checkProxiesEnabled,
	checkClocks,
	checkVersions,
	checkPostgresVersions,
	checkSpec,
	checkDataLoss,
	checkFailoverZone,
	checkChecksums,
	checkPasswords,
}

// Examine returns the problems of "stolonctl doctor": those of the status, and those that would only do harm at the
// next failure of the master, a machine or the store. The most serious problems come first.
func Examine(f Facts) []event.Problem {
	problems := append([]event.Problem{}, f.Status.Problems...)
	if f.Store.isConclusive() { // checkStoreQuorum has newer facts than the sentinel
		problems = slices.DeleteFunc(problems, func(p event.Problem) bool { return p.Code == event.StoreMemberSilent })
	}
	for _, check := range doctorChecks {
		problems = append(problems, check(f)...)
	}
	slices.SortStableFunc(problems, func(a, b event.Problem) int { return cmp.Compare(b.Severity, a.Severity) })
	return problems
}

// DoctorExitCode returns the exit code of "stolonctl doctor": 2 if a problem is critical, 1 if one is a warning, and 0
// otherwise. The exit code of "stolonctl status" doesn't depend on the problems.
func DoctorExitCode(problems []event.Problem) int {
	code := 0
	for _, p := range problems {
		switch p.Severity {
		case event.Critical:
			return 2
		case event.Warning:
			code = 1
		}
	}
	return code
}

func (f Facts) settings() cluster.Settings { return f.Data.Cluster.Spec.Settings() }

// checkup returns the result of a keeper's last self-check, or the zero value if the keeper has reported none.
func (f Facts) checkup(keeper string) cluster.Checkup { return valueOrZero(f.Keepers[keeper].Checkup) }

// keepersWhere returns the UIDs of the present keepers that satisfy match.
func (f Facts) keepersWhere(match func(Keeper) bool) []string {
	var uids []string
	for _, k := range f.Status.presentKeepers() {
		if match(k) {
			uids = append(uids, k.UID)
		}
	}
	return uids
}

// keepersWithOff returns the UIDs of the present keepers whose instance has the parameter set to off.
func (f Facts) keepersWithOff(parameter string) []string {
	return f.keepersWhere(func(k Keeper) bool { return f.checkup(k.UID).Settings[parameter] == "off" })
}

// problemOfAll returns one problem whose argument lists the items, or none if there are no items.
func problemOfAll(code event.Code, items []string) []event.Problem {
	if len(items) == 0 {
		return nil
	}
	return []event.Problem{code.Problem(commaList(items))}
}

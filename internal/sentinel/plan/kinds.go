package plan

import "strings"

// Kinds of events that other packages look for. The history in the store has them, and
// programs read that, so a kind never changes. KindText makes text for people of it.
// 0.17 had other words for most of them; the sentinel logs those, because tools search
// for them.
const (
	Initialising      = "initialising cluster"
	Initialised       = "cluster initialised"
	KeeperUnhealthy   = "keeper unhealthy"
	DeadKeeperRemoved = "dead keeper removed"
	MasterFailed      = "master failed, " + CuttingProxies
	NoEligibleMasters = "no eligible masters"
	MasterElected     = "master elected"
	EnabledProxies    = "enabled proxies changed"

	SynchronousStandbysChanged = "synchronous standbys changed"

	// CuttingProxies, like every kind for which Cuts is true, is that the proxies must
	// disconnect all clients. LeadingProxies is that they forward clients to the master.
	CuttingProxies = "cutting the proxies off"
	LeadingProxies = "leading proxies to the master"

	// CommitsAcknowledged ends an outage that continued after LeadingProxies, because commits waited
	// for a synchronous standby.
	CommitsAcknowledged = "commits are acknowledged again"

	CuttingForSwitchover = CuttingProxies + " for a switchover"
	cuttingAgain         = CuttingProxies + " again for a switchover"
	SwitchoverBegins     = "switchover begins"
	SwitchoverNotDone    = "switchover not done"

	// UnreplicatedLost precedes the election of a switchover that loses replication slots or the
	// contents of unlogged tables.
	UnreplicatedLost = "lost with the old master"

	// NotShutDown is that a master that an operator failed did not shut down normally, and
	// was replaced without that.
	NotShutDown = "the failed master did not shut down in order"

	// FailkeeperAsked is that an operator has failed a keeper; stolonctl records it.
	FailkeeperAsked = "failkeeper asked for"

	// Resumed is that an operator has ended a pause. PauseOver is that its time has ended.
	Resumed = "resumed"
)

// kindText has what KindText replaces.
var kindText = strings.NewReplacer(
	CuttingProxies, "clients disconnected",
	LeadingProxies, "clients forwarded to the master",
	NotShutDown, "the failed master did not shut down normally",
	"switchover not done", "switchover failed",
	" asked for", " requested",
)

// KindText returns the kind of an event, or the What of an entry in the history, as people
// should read it.
func KindText(kind string) string { return kindText.Replace(kind) }

// Cuts reports whether the proxies disconnect all clients because of an event of this kind.
func Cuts(kind string) bool {
	return strings.Contains(kind, CuttingProxies)
}

package cluster

import (
	"time"

	"stolon/internal/postgresql/wal"
)

// SwitchoverPhase is the stage of a switchover.
type SwitchoverPhase string

// Phases of a switchover, in order.
const (
	Preparing   SwitchoverPhase = "preparing" // the master checkpoints and serves
	Pausing     SwitchoverPhase = "pausing"   // the proxies run their hooks; skipped if none has one
	Draining    SwitchoverPhase = "draining"  // the proxies hold requests and forward responses
	Stopping    SwitchoverPhase = "stopping"  // the master shuts down
	Replaying   SwitchoverPhase = "replaying" // the target replays the master's last record
	Electing    SwitchoverPhase = "electing"  // the target is elected; irreversible
	RollingBack SwitchoverPhase = "rollback"  // the old master serves again
)

// DefaultPrepareTimeout limits the preparation of a requested switchover. Clients are served meanwhile.
const DefaultPrepareTimeout = time.Minute

// ProxyProgress names the last phase of a switchover in which a proxy has done its part.
type ProxyProgress struct {
	Attempt string          `json:"attempt"`
	Phase   SwitchoverPhase `json:"phase"`
	// Resumed reports that the phase has lasted too long, and the proxy forwards requests again.
	Resumed bool `json:"resumed,omitempty"`
}

// Switchover is the leading sentinel's record of a clean shutdown of the master, after which a standby has all of the
// master's WAL. Purpose says what the shutdown is for. The record is deleted with the session of the leader that wrote
// it.
type Switchover struct {
	ID         string          `json:"id"` // of the request or the upgrade
	Attempt    string          `json:"attempt"`
	Purpose    Purpose         `json:"purpose"`
	ClusterUID string          `json:"clusterUID"`
	Master     string          `json:"master"` // DB UIDs
	Target     string          `json:"target"`
	Phase      SwitchoverPhase `json:"phase"`
	Timeout    time.Duration   `json:"timeout"` // nanoseconds in JSON, of each phase before Stopping
	// Margin is how long a slow store delays a report of the proxies, in addition to Timeout.
	Margin time.Duration `json:"margin,omitempty"`
	// Position is where the master's last record begins; known from
	// Replaying on.
	Position wal.LSN `json:"position,omitempty"`
	// Losses describes what the target lacks because PostgreSQL doesn't replicate it; known from Electing on.
	Losses string `json:"losses,omitempty"`
	// Warning says what can't connect to the target; known after Preparing.
	Warning string `json:"warning,omitempty"`
	// RefusesLoss reports that the switchover ends, and the master stays, if there is an Inventory.Refusal.
	RefusesLoss bool `json:"refusesLoss,omitempty"`
	// Automatic reports that the sentinel has started the switchover by itself (protocol.md F2).
	Automatic bool `json:"automatic,omitempty"`
	// Cooldown, unless "", is the cause whose cooldown starts with the fence.
	Cooldown CooldownCause `json:"cooldown,omitempty"`
	// Scheduled reports that the switchover fulfills a ScheduledSwitchover, and not a request.
	Scheduled bool   `json:"scheduled,omitempty"`
	Why       string `json:"reason,omitempty"` // of a rollback
	// Upstream is the site that the cluster will follow. It is set if and only if the purpose is ForDemotion.
	Upstream *StandbyConfig `json:"upstream,omitempty"`
	// Cause says who or what has started the switchover, such as "requested by root@db1". It is only shown to operators.
	Cause string `json:"cause,omitempty"`
}

// Purpose says why a Switchover stops the master, and so what happens once the target has replayed the master's last
// record. The phases before that are the same for all purposes. Its value names the operation in messages.
type Purpose string

// The purposes of a switchover.
const (
	// ForSwitchover elects the target.
	ForSwitchover Purpose = "a switchover"
	// ForFailover elects the target after "stolonctl failkeeper". It has no preparation, and the old master never
	// returns: an ordinary failover takes the place of a rollback.
	ForFailover Purpose = "a failover"
	// ForDemotion makes the cluster a standby cluster with the same master (protocol.md W5). The target only keeps a
	// second copy of the last WAL, and there is none if no standby is suitable.
	ForDemotion Purpose = "a demotion"
	// ForUpgrade lets pg_upgrade run on the master. The target keeps the data of the old version (protocol.md U1).
	ForUpgrade Purpose = "an upgrade"
)

// Noun returns the name of the operation without an article.
func (p Purpose) Noun() string {
	switch p {
	case ForFailover:
		return "failover"
	case ForDemotion:
		return "demotion"
	case ForUpgrade:
		return "upgrade"
	default:
		return "switchover"
	}
}

// MaxScheduleDelay is how late a scheduled switchover may start. Any later, the operator no longer
// expects it.
const MaxScheduleDelay = 10 * time.Minute

// ScheduledSwitchover requests a switchover at a later time. It applies only while the cluster has
// this UID and this master.
type ScheduledSwitchover struct {
	ClusterUID string    `json:"clusterUID"`
	Master     string    `json:"master"`           // DB UID
	Target     string    `json:"target,omitempty"` // keeper UID; "" the best
	At         time.Time `json:"at"`
	By         string    `json:"by"` // who asked for it
	// DiscardUnreplicated is as in OperationArgs.
	DiscardUnreplicated bool `json:"discardUnreplicated,omitempty"`
}

// SwitchoverProgress is the progress of the master's keeper in a switchover.
type SwitchoverProgress struct {
	Attempt  string  `json:"attempt"`            // a new leader retries a request with a new attempt
	Prepared bool    `json:"prepared,omitempty"` // the checkpoint, whose record ends at or before Position
	Stopped  bool    `json:"stopped,omitempty"`  // pg_control says so, at Position
	Position wal.LSN `json:"position,omitempty"`
	Failed   string  `json:"failed,omitempty"` // why the shutdown, or the preparation of a demotion, failed
	// Token is set with Stopped in a demotion.
	Token *Token `json:"token,omitempty"`
	// Inventory is that of the instance shortly before it was stopped; nil if none was taken.
	Inventory *Inventory `json:"inventory,omitempty"`
}

// AwaitsProxies reports whether the proxies have a part in this phase, which precedes the fence.
func (s *Switchover) AwaitsProxies() bool {
	return s != nil && (s.Phase == Pausing || s.Phase == Draining)
}

// HoldsClients reports whether clients wait for the switchover, and it is not being rolled back.
func (s *Switchover) HoldsClients() bool { return s.AwaitsProxies() || s.Stops() }

// AwaitsTarget reports whether db, which may be nil, is the target, and the switchover has neither elected the target
// yet nor is being rolled back.
func (s *Switchover) AwaitsTarget(db *DB) bool {
	return s != nil && db != nil && s.Target == db.UID && s.Phase != RollingBack && s.Phase != Electing
}

// IsOptional reports whether the switchover stops a master that could keep serving, and can still be rolled back.
func (s *Switchover) IsOptional() bool {
	if s == nil || s.Automatic || s.Purpose == ForFailover {
		return false
	}
	return s.Phase != RollingBack && s.Phase != Electing
}

// Stops reports whether the master's instance must be down in this phase.
func (s *Switchover) Stops() bool {
	if s == nil {
		return false
	}
	return s.Phase == Stopping || s.Phase == Replaying || s.Phase == Electing
}

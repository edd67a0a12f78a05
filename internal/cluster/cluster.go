// Package cluster defines the data that stolon keeps in the store. The JSON is that of stolon 0.17, field by field,
// because old and new processes share one store; see doc/internals/store.md. The package makes no decisions and does no
// I/O.
//
// Start with ClusterData, which the leading sentinel writes and every other process follows.
//
//   - Spec (spec.go, spec_table.go) is the part of the cluster data that users write.
//   - KeeperInfo, SentinelInfo and ProxyInfo (info.go) are the heartbeats.
//   - Records (records.go) is the state that is stored beside the cluster data, such as a Switchover.
//   - An Operation (operation.go) asks a daemon to do something once.
//   - timing.go has the timeouts on which several processes must agree.
package cluster

import (
	"reflect"
	"time"

	"stolon/internal/postgresql/wal"
)

// FormatVersion is the only version of ClusterData that exists. Readers
// reject any other.
const FormatVersion = 1

// ClusterData is the desired and the recorded state of one cluster.
type ClusterData struct {
	FormatVersion uint64             `json:"formatVersion"`
	ChangeTime    time.Time          `json:"changeTime"`
	Cluster       *Cluster           `json:"cluster"`
	Keepers       map[string]*Keeper `json:"keepers"` // by keeper UID
	DBs           map[string]*DB     `json:"dbs"`     // by DB UID
	Proxy         *Proxy             `json:"proxy"`
}

// Phase is the stage of a cluster's lifecycle.
type Phase string

// Phases of a cluster.
const (
	Initializing Phase = "initializing" // the first master is being initialised
	Normal       Phase = "normal"
)

// Cluster holds the desired state (Spec) and the status of the whole cluster.
type Cluster struct {
	UID        string        `json:"uid,omitempty"`
	Generation int64         `json:"generation,omitempty"` // always 1
	ChangeTime time.Time     `json:"changeTime"`
	Spec       *Spec         `json:"spec,omitempty"`
	Status     ClusterStatus `json:"status"`
}

// ClusterStatus names the elected master.
type ClusterStatus struct {
	CurrentGeneration int64  `json:"currentGeneration,omitempty"` // unused; preserved if present
	Phase             Phase  `json:"phase,omitempty"`
	Master            string `json:"master,omitempty"` // DB UID
	// AutomaticMinimum reports that no user has chosen minSynchronousStandbys, so that the leading sentinel sets it in
	// the spec (protocol.md S27). A process that doesn't know this field drops it, and the minimum then stays as it is.
	AutomaticMinimum bool `json:"automaticMinimum,omitempty"`
	// Cooldowns has the end of the last Cooldown of each cause, by the wall clock. It is unknown to 0.17.
	Cooldowns map[CooldownCause]time.Time `json:"cooldowns,omitempty"`
	// Demotion is unknown to 0.17; see Cluster.Demoted.
	Demotion *Demotion `json:"demotion,omitempty"`
	// Upgrade is the upgrade of PostgreSQL that has not been finished. It is unknown to 0.17.
	Upgrade *Upgrade `json:"upgrade,omitempty"`
	// Restart is zero unless the leading sentinel has instances to restart. It is unknown to 0.17.
	Restart RollingRestart `json:"restart,omitzero"`
	// LogicalSlots is the last report of a master about its logical slots. It is unknown to 0.17.
	LogicalSlots LogicalSlots `json:"logicalSlots,omitzero"`
}

// RollingRestart is the state of the automatic restarts (protocol.md S25). At most one field is set.
type RollingRestart struct {
	// Turn is the UID of the DB whose keeper may restart it.
	Turn string `json:"turn,omitempty"`
	// Awaited is the UID of the DB because of which no DB has the turn.
	Awaited string `json:"awaited,omitempty"`
}

// IsRestarting reports whether automatic restarts are in progress or waiting. c may be nil.
func (c *ClusterData) IsRestarting() bool {
	return c != nil && c.Cluster != nil && c.Cluster.Status.Restart != RollingRestart{}
}

// CooldownCause is a cause for a change of master that may follow the master to its successor (protocol.md F2).
type CooldownCause string

// The causes.
const (
	CooldownCrashes     CooldownCause = "crashes"     // a query may crash each master in turn
	CooldownUnreachable CooldownCause = "unreachable" // the proxies may be at fault
	// CooldownRollback replaces CooldownCrashes if a switchover for crashes is rolled back. It prevents another such
	// switchover, but no failover.
	CooldownRollback CooldownCause = "rollback"
)

// InCooldown reports whether the Cooldown of that cause lasts at now. A cooldown that ends too far in the future was
// written with a wrong clock, and is ignored.
func (s ClusterStatus) InCooldown(cause CooldownCause, now time.Time) bool {
	remaining := s.Cooldowns[cause].Sub(now)
	return remaining > 0 && remaining <= 2*Cooldown
}

// Keeper is one registered keeper process.
type Keeper struct {
	UID        string       `json:"uid,omitempty"`
	Generation int64        `json:"generation,omitempty"` // always 1
	ChangeTime time.Time    `json:"changeTime"`
	Spec       *KeeperSpec  `json:"spec,omitempty"`
	Status     KeeperStatus `json:"status"`
}

// KeeperSpec is empty; the object exists in the stored form.
type KeeperSpec struct{}

// KeeperStatus is the leading sentinel's latest assessment of a keeper.
type KeeperStatus struct {
	Healthy                 bool          `json:"healthy,omitempty"`
	LastHealthyTime         time.Time     `json:"lastHealthyTime"` // wall clock of the sentinel
	BootUUID                string        `json:"bootUUID,omitempty"`
	PostgresBinaryVersion   BinaryVersion `json:"postgresBinaryVersion"`
	ForceFail               bool          `json:"forceFail,omitempty"`
	CanBeMaster             *bool         `json:"canBeMaster,omitempty"`
	CanBeSynchronousReplica *bool         `json:"canBeSynchronousReplica,omitempty"`
	// ForceFailLossless restricts ForceFail: a master is replaced only by a standby that has all of its commits. Unknown
	// to 0.17.
	ForceFailLossless bool `json:"forceFailLossless,omitempty"`
	// ForceFailUnsound extends ForceFail: a master is replaced by a standby that GivesWrongResults, if there is no
	// other. Unknown to 0.17.
	ForceFailUnsound bool `json:"forceFailUnsound,omitempty"`
	// Peer is the peer port in the keeper's last heartbeat. It changes with every start of the keeper. It is zero for a
	// keeper of 0.17, and after a program of 0.17 has written the cluster data.
	Peer Peer `json:"peer,omitzero"`
	// Ended is how the keeper's process terminated. The next heartbeat clears it. Unknown to 0.17.
	Ended End `json:"ended,omitempty"`
	// DiedAfter is the InfoUID of the last heartbeat of a keeper that has died, so that each sentinel can
	// recognise a later one. Unknown to 0.17.
	DiedAfter string `json:"diedAfter,omitempty"`
	// LastHeartbeat is when an unhealthy keeper sent its last heartbeat, by the sentinel's wall clock. It
	// is informational. Unknown to 0.17.
	LastHeartbeat time.Time `json:"lastHeartbeat,omitzero"`
}

// ClearForceFail removes the mark of "stolonctl failkeeper".
func (s *KeeperStatus) ClearForceFail() {
	s.ForceFail, s.ForceFailLossless, s.ForceFailUnsound = false, false, false
}

// MayBeMaster reports whether the keeper's flags and KeeperSettings allow it to run the master.
func (k *Keeper) MayBeMaster() bool { return k.Status.CanBeMaster == nil || *k.Status.CanBeMaster }

// MayBeSynchronous reports whether they allow it to run a synchronous standby.
func (k *Keeper) MayBeSynchronous() bool {
	return k.Status.CanBeSynchronousReplica == nil || *k.Status.CanBeSynchronousReplica
}

// IsRunning reports whether the keeper, which may be nil, is recorded as running. Healthy alone doesn't say that,
// because a keeper that has shut down gracefully stays healthy for failInterval.
func (k *Keeper) IsRunning() bool { return k != nil && k.Status.Healthy && k.Status.Ended != Stopped }

// End is how a process terminated.
type End string

// Ways in which a process terminates.
const (
	Died    End = "died"    // the keeper's master closed its connections, and was replaced (protocol.md S3)
	Lost    End = "lost"    // the keeper's master was replaced for its silence, so both may still be running
	Stopped End = "stopped" // the keeper shut down gracefully
)

// BinaryVersion is the version of the PostgreSQL programs; 0.0 is unknown.
type BinaryVersion struct {
	Maj int
	Min int
}

// InitMode selects how a DB's data directory is provisioned.
type InitMode string

// Init modes. A Spec accepts only new, existing and pitr.
const (
	InitNone     InitMode = "none"     // the directory is already provisioned
	InitNew      InitMode = "new"      // initdb
	InitExisting InitMode = "existing" // adopt the existing data directory
	InitPITR     InitMode = "pitr"     // restore a backup
	InitResync   InitMode = "resync"   // rewind, or take a base backup of the followed DB
)

// Role is the actual or desired role of an instance.
type Role string

// Roles of an instance or a cluster.
const (
	RoleUndefined Role = "undefined"
	RoleMaster    Role = "master"
	RoleStandby   Role = "standby"
)

// DB is one PostgreSQL instance's assignment to a keeper.
type DB struct {
	UID        string    `json:"uid,omitempty"`
	Generation int64     `json:"generation,omitempty"` // +1 whenever Spec changes
	ChangeTime time.Time `json:"changeTime"`
	Spec       *DBSpec   `json:"spec,omitempty"`
	Status     DBStatus  `json:"status"`
}

// DBSpec is the desired state of a DB, with which its keeper reconciles the instance.
//
// Nil and empty lists differ in the stored form and 0.17 treats the difference as a change; see doc/internals/store.md.
type DBSpec struct {
	KeeperUID                   string            `json:"keeperUID,omitempty"`
	RequestTimeout              Duration          `json:"requestTimeout"`
	MaxStandbys                 uint16            `json:"maxStandbys,omitempty"`
	SynchronousReplication      bool              `json:"synchronousReplication,omitempty"` // only on a master
	UsePgrewind                 bool              `json:"usePgrewind,omitempty"`
	AdditionalWalSenders        uint16            `json:"additionalWalSenders"`
	AdditionalReplicationSlots  []string          `json:"additionalReplicationSlots"`
	InitMode                    InitMode          `json:"initMode,omitempty"`
	NewConfig                   *NewConfig        `json:"newConfig,omitempty"`
	PITRConfig                  *PITRConfig       `json:"pitrConfig,omitempty"`
	PGParameters                map[string]string `json:"pgParameters,omitempty"`
	PGHBA                       []string          `json:"pgHBA"`
	Role                        Role              `json:"role,omitempty"`
	FollowConfig                *FollowConfig     `json:"followConfig,omitempty"`
	Followers                   []string          `json:"followers"` // DB UIDs, sorted; never nil
	IncludePreviousConfig       bool              `json:"includePreviousConfig,omitempty"`
	SynchronousStandbys         []string          `json:"synchronousStandbys"`         // sorted UIDs; nil if async
	ExternalSynchronousStandbys []string          `json:"externalSynchronousStandbys"` // verbatim names; nil likewise

	// Extensions: 0.17 drops these fields when it writes the cluster data.

	PGIdent []string `json:"pgIdent,omitzero"`
	// PGIdentRemoved distinguishes a pgIdent that the operator has removed from one that 0.17 has dropped.
	PGIdentRemoved bool `json:"pgIdentRemoved,omitempty"`
}

// FollowType is the kind of a standby's upstream.
type FollowType string

// Kinds of upstream.
const (
	FollowInternal FollowType = "internal" // a DB of this cluster
	FollowExternal FollowType = "external" // a primary outside of this cluster
)

// FollowConfig describes a standby's upstream.
type FollowConfig struct {
	Type                    FollowType               `json:"type,omitempty"`
	DBUID                   string                   `json:"dbuid,omitempty"`
	StandbySettings         *StandbySettings         `json:"standbySettings,omitempty"`
	ArchiveRecoverySettings *ArchiveRecoverySettings `json:"archiveRecoverySettings,omitempty"`
}

// DBStatus is what the DB's keeper last reported, as recorded by a sentinel.
type DBStatus struct {
	Healthy             bool              `json:"healthy,omitempty"`
	CurrentGeneration   int64             `json:"currentGeneration,omitempty"` // applied; 0 is none yet
	ListenAddress       string            `json:"listenAddress,omitempty"`     // the advertised one
	Port                string            `json:"port,omitempty"`
	SystemID            string            `json:"systemdID,omitempty"` // 0.17's spelling
	TimelineID          uint64            `json:"timelineID,omitempty"`
	XLogPos             wal.LSN           `json:"xLogPos,omitempty"`
	TimelinesHistory    []TimelineHistory `json:"timelinesHistory,omitempty"`
	PGParameters        map[string]string `json:"pgParameters,omitempty"`
	SynchronousStandbys []string          `json:"synchronousStandbys"` // UIDs known in sync; nil if asynchronous
	OlderWalFile        string            `json:"olderWalFile,omitempty"`
	// UnarchivedFrom is the master's ArchiveStatus.UnarchivedFrom. An elected standby has that of the failed master,
	// until it reports its own. It is unknown to 0.17.
	UnarchivedFrom wal.LSN `json:"unarchivedFrom,omitempty"`
	// RestartDue reports that a changed parameter waits for a restart, or that the instance was restarted
	// for one and has not been healthy since. 0.17 doesn't know it.
	RestartDue bool `json:"restartDue,omitempty"`
	// CommitsWait reports that the master has not been able to acknowledge commits since clients
	// were routed to it. 0.17 doesn't know it.
	CommitsWait bool `json:"commitsWait,omitempty"`
	// Environment is the last one that the keeper has reported. 0.17 doesn't know it.
	Environment Environment `json:"environment,omitzero"`
}

// TimelineHistory is one line of a timeline history file; a DB keeps its last two.
type TimelineHistory = wal.HistoryEntry

// Proxy is the desired state of all proxies.
type Proxy struct {
	UID        string      `json:"uid,omitempty"` // never set
	Generation int64       `json:"generation,omitempty"`
	ChangeTime time.Time   `json:"changeTime"`
	Spec       ProxySpec   `json:"spec"`
	Status     ProxyStatus `json:"status"`
}

// ProxySpec holds the route and the proxies that may use it.
type ProxySpec struct {
	MasterDBUID    string   `json:"masterDbUid,omitempty"` // "" if no client is forwarded
	EnabledProxies []string `json:"enabledProxies,omitempty"`
}

// ProxyStatus is empty in 0.17.
type ProxyStatus struct {
	// FenceReason says why no client is forwarded, for the proxies' logs. A write by 0.17 removes it.
	FenceReason string `json:"fenceReason,omitempty"`
	// MasterInDoubt asks all proxies to probe the master, and not only the RegularProbers (protocol.md F1).
	MasterInDoubt bool `json:"masterInDoubt,omitempty"`
}

// RegularProbers is the number of enabled proxies that probe a master that is not in doubt. They are the first of
// ProxySpec.EnabledProxies.
const RegularProbers = 3

// ReserveProbers returns the enabled proxies that probe the master only in doubt. p may be nil.
func (p *Proxy) ReserveProbers() []string {
	if p == nil || len(p.Spec.EnabledProxies) <= RegularProbers {
		return nil
	}
	return p.Spec.EnabledProxies[RegularProbers:]
}

// New returns the data of a cluster that is still to be initialised.
func New(uid string, spec *Spec, now time.Time) *ClusterData {
	return &ClusterData{
		FormatVersion: FormatVersion,
		Cluster: &Cluster{
			UID:        uid,
			Generation: 1,
			ChangeTime: now,
			Spec:       spec,
			Status:     ClusterStatus{Phase: Initializing},
		},
		Keepers: map[string]*Keeper{},
		DBs:     map[string]*DB{},
		Proxy:   &Proxy{},
	}
}

// Clone returns a deep copy. It preserves the difference between nil and empty lists.
func (c *ClusterData) Clone() *ClusterData {
	deepCopy(reflect.ValueOf(&c).Elem())
	return c
}

// HasSpec reports whether c, which may be nil or invalid, contains a cluster spec.
func (c *ClusterData) HasSpec() bool {
	return c != nil && c.Cluster != nil && c.Cluster.Spec != nil
}

// Master returns the elected master's DB, or nil.
func (c *ClusterData) Master() *DB { return c.DBs[c.Cluster.Status.Master] }

// KeeperOf returns the UID of the DB's keeper, or "" if there is no such DB. c may be nil.
func (c *ClusterData) KeeperOf(dbUID string) string {
	if c == nil || c.DBs[dbUID] == nil || c.DBs[dbUID].Spec == nil {
		return ""
	}
	return c.DBs[dbUID].Spec.KeeperUID
}

// NameOf names a DB in a message. Operators know it by its keeper, unless it has been removed.
func (c *ClusterData) NameOf(dbUID string) string {
	if keeperUID := c.KeeperOf(dbUID); keeperUID != "" {
		return "keeper " + keeperUID
	}
	return "db " + dbUID
}

// DBOf returns the DB assigned to the keeper, or nil.
func (c *ClusterData) DBOf(keeperUID string) *DB {
	var found *DB
	first := "" // the lowest UID; valid data has only one match
	for uid, db := range c.DBs {
		assigned := db.Spec != nil && db.Spec.KeeperUID == keeperUID
		if assigned && (found == nil || uid < first) {
			found, first = db, uid
		}
	}
	return found
}

// deepCopy replaces everything that v references by copies. It handles only the kinds that the stored
// types use.
func deepCopy(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			p := reflect.New(v.Type().Elem())
			p.Elem().Set(v.Elem())
			deepCopy(p.Elem())
			v.Set(p)
		}
	case reflect.Map:
		if !v.IsNil() {
			m := reflect.MakeMapWithSize(v.Type(), v.Len())
			key, e := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			for entries := v.MapRange(); entries.Next(); {
				key.SetIterKey(entries)
				e.SetIterValue(entries)
				deepCopy(e)
				m.SetMapIndex(key, e)
			}
			v.Set(m)
		}
	case reflect.Slice:
		if !v.IsNil() {
			s := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
			reflect.Copy(s, v)
			for i := range s.Len() {
				deepCopy(s.Index(i))
			}
			v.Set(s)
		}
	case reflect.Struct:
		if v.Type() != reflect.TypeFor[time.Time]() {
			for i := range v.NumField() { // Fields would also build a description of each field
				deepCopy(v.Field(i))
			}
		}
	}
}

package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"stolon/internal/postgresql/wal"
)

// UpgradePhase is the stage of an upgrade to another major version of PostgreSQL (protocol.md, "The upgrade").
//
//	Checking -> Stopping -> Running -> Starting -> Served ----> Finishing
//	               ^___________|          |__________|_> Reverting _^
type UpgradePhase string

// Phases of an upgrade.
const (
	UpgradeChecking  UpgradePhase = "checking"  // each keeper checks its host while clients are served
	UpgradeStopping  UpgradePhase = "stopping"  // a Switchover with the purpose ForUpgrade runs, or is rolled back
	UpgradeRunning   UpgradePhase = "running"   // pg_upgrade runs
	UpgradeStarting  UpgradePhase = "starting"  // the new version starts, so the master's old data is unusable
	UpgradeServed    UpgradePhase = "served"    // clients use the new version, and the old data is kept
	UpgradeReverting UpgradePhase = "reverting" // the fallback's old data becomes the master
	UpgradeFinishing UpgradePhase = "finishing" // the keepers remove what is left of the old data
)

// UpgradeRequest holds the operator's choices.
type UpgradeRequest struct {
	To int `json:"to"` // the major version
	// Parameters are added to pgParameters for the new version.
	Parameters map[string]string `json:"pgParameters,omitempty"`
	// Asynchronous suspends synchronous replication until enough standbys are rebuilt. The sentinel then clears the
	// field. A rollback overwrites the field with the choice that was made for the rollback.
	Asynchronous bool `json:"asynchronous,omitempty"`
	DryRun       bool `json:"dryRun,omitempty"`
}

// Upgrade is the record of an upgrade, from its check until the old data is removed.
type Upgrade struct {
	ID string `json:"id"` // of the operation
	UpgradeRequest
	Phase UpgradePhase `json:"phase"`
	From  int          `json:"from"`
	By    string       `json:"by,omitempty"`
	// Master is the DB whose keeper runs pg_upgrade, and BootUUID is the process that does.
	Master   OperationTarget `json:"master"`
	BootUUID string          `json:"bootUUID,omitempty"`

	// Fallback is the keeper whose standby has replayed the old version's shutdown checkpoint, which begins at Position.
	// Standbys are the DBs that had no WAL beyond that checkpoint, the fallback's DB first. All these fields are set from
	// UpgradeRunning on.
	Fallback string   `json:"fallback,omitempty"`
	Standbys []string `json:"standbys,omitempty"`
	SystemID string   `json:"systemID,omitempty"`
	Timeline uint64   `json:"timeline,omitempty"`
	Position wal.LSN  `json:"position,omitempty"`

	// ClusterUIDs are the UIDs that the cluster has had during the upgrade, without the current one.
	ClusterUIDs []string `json:"clusterUIDs,omitempty"`
	// Replaced has the values that Parameters have replaced.
	Replaced map[string]string `json:"replacedPgParameters,omitempty"`
	// ServedAt is when clients were routed to the new version, by the wall clock. It is informational.
	ServedAt time.Time `json:"servedAt,omitzero"`
	// Notes are those of the keepers' checks and of pg_upgrade.
	Notes []string `json:"notes,omitempty"`
	// Analyzed reports that ANALYZE has been tried in all databases. AnalyzeErrors says where it has failed.
	Analyzed      bool     `json:"analyzed,omitempty"`
	AnalyzeErrors []string `json:"analyzeErrors,omitempty"`
	// Abort is why the cluster returns to the old version; "" if it doesn't.
	Abort string `json:"abort,omitempty"`
}

// UpgradeProgress reports that a keeper has done its part in a phase.
type UpgradeProgress struct {
	ID    string       `json:"id"`
	Phase UpgradePhase `json:"phase"`
	// Errors is empty if the keeper's part has succeeded.
	Errors []string `json:"errors,omitempty"`
	// Notes say what the upgrade destroys on this host, or leaves for the operator to do. They don't prevent the upgrade.
	Notes []string `json:"notes,omitempty"`
}

// Upgrade returns the upgrade in progress, or nil. c may be nil.
func (c *ClusterData) Upgrade() *Upgrade {
	if c == nil || c.Cluster == nil {
		return nil
	}
	return c.Cluster.Status.Upgrade
}

// In reports whether u, which may be nil, is in one of the phases.
func (u *Upgrade) In(phases ...UpgradePhase) bool {
	return u != nil && slices.Contains(phases, u.Phase)
}

// HoldsMaster reports whether the upgrade alone decides about the master, so that there is no failover.
func (u *Upgrade) HoldsMaster() bool {
	return u.In(UpgradeRunning, UpgradeStarting, UpgradeReverting) || (u.In(UpgradeServed) && u.Abort != "")
}

// Progress returns the report of a keeper that has done its part in the current phase, or nil.
func (u *Upgrade) Progress(info KeeperInfo) *UpgradeProgress {
	if p := info.UpgradeProgress; p != nil && p.ID == u.ID && p.Phase == u.Phase {
		return p
	}
	return nil
}

// NewParameters returns the pgParameters of the new version, given those of the old one.
func (r UpgradeRequest) NewParameters(old map[string]string) map[string]string {
	parameters := cloneMap(old)
	maps.Copy(parameters, r.Parameters)
	return parameters
}

// OldParameters returns the pgParameters for a return to the old version, given the present ones, which may be nil.
func (u *Upgrade) OldParameters(present map[string]string) map[string]string {
	parameters := cloneMap(present)
	maps.DeleteFunc(parameters, func(name, _ string) bool { _, set := u.Parameters[name]; return set })
	maps.Copy(parameters, u.Replaced)
	return parameters
}

// LocatesArchive reports whether the parameter may say where an instance with these pgParameters archives its WAL.
func LocatesArchive(name string, parameters map[string]string) bool {
	if parameters["archive_library"] != "" { // a library replaces archive_command, and has parameters of its own
		return name == "archive_library" || strings.Contains(name, ".")
	}
	return name == "archive_library" || name == "archive_command"
}

// checkArchive returns an error if the pgParameters return the new version to the archive of the old one. u may be nil.
func (u *Upgrade) checkArchive(parameters map[string]string) error {
	if !u.In(UpgradeStarting, UpgradeServed) {
		return nil
	}
	for _, name := range SortedKeys(u.Replaced) {
		if old := u.Replaced[name]; LocatesArchive(name, parameters) && parameters[name] == old && u.Parameters[name] != old {
			return fmt.Errorf(`pgParameters: %s names the archive of PostgreSQL %d; use the value of "stolonctl upgrade --set"`,
				name, u.From)
		}
	}
	return nil
}

// NeedsKeeper reports whether the keeper has data without which the upgrade could be neither continued nor rolled back.
// u may be nil.
func (u *Upgrade) NeedsKeeper(uid string) bool {
	if u == nil || u.Phase == UpgradeFinishing {
		return false
	}
	return uid == u.Fallback || (uid == u.Master.KeeperUID && u.HoldsMaster())
}

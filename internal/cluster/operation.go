package cluster

import (
	"maps"
	"slices"
	"time"
)

// An Operation asks the leading sentinel or keepers to do something once. It is stored under a lease of the process
// that submitted it, so it never outlives that process by more than seconds. At most one operation of each kind
// exists at a time. Its executor answers with a Result.
type Operation struct {
	ID     string          `json:"id"`
	Kind   OperationKind   `json:"kind"`
	Target OperationTarget `json:"target,omitzero"`
	Args   OperationArgs   `json:"args,omitzero"`
}

// OperationKind says what an Operation asks for.
type OperationKind string

// The kinds of operations.
const (
	// OpSwitchover moves the master, Target.DBUID, to another keeper (protocol.md, the switchover).
	OpSwitchover OperationKind = "switchover"
	// OpPreview asks the master's keeper what a switchover would lose and, with Args.Upstream, whether that site could
	// take over. It changes nothing.
	OpPreview OperationKind = "preview"
	// OpTestConnections asks all keepers and proxies for the ConnectionTests of a switchover to Target.DBUID, or to any
	// standby. It changes nothing, and has no Result: the leader answers with Verdicts.ConnectionsTested. Before a
	// restart, its target is the master.
	OpTestConnections OperationKind = "test-connections"
	// OpReinit replaces a standby's data with a new base backup (protocol.md S19).
	OpReinit OperationKind = "reinit"
	// OpRestart restarts PostgreSQL. Its result is OperationStarted from just before the shutdown.
	OpRestart OperationKind = "restart"
	// OpReload makes PostgreSQL reload its configuration.
	OpReload OperationKind = "reload"
	// OpVerifyToken asks the master of a standby cluster whether it may be promoted with Args.Token (protocol.md W6).
	// It changes nothing. Its result is OperationStarted if another attempt may succeed.
	OpVerifyToken OperationKind = "verify-token"
	// OpUpgrade checks and begins an Upgrade. Its result is OperationStarted when the checks have passed.
	OpUpgrade OperationKind = "upgrade"
)

// OperationKinds returns all kinds.
func OperationKinds() []OperationKind {
	return []OperationKind{
		OpPreview, OpReinit, OpReload, OpRestart, OpSwitchover, OpTestConnections, OpUpgrade, OpVerifyToken,
	}
}

// IsForLeader reports whether the leading sentinel executes this kind of operation. The others are for the keeper that
// has the target's DB, which executes them again if it is restarted.
func (k OperationKind) IsForLeader() bool {
	return k == OpSwitchover || k == OpReinit || k == OpUpgrade
}

// OperationTarget identifies the object of an Operation as its submitter saw it. An operation whose target has been
// replaced since then is never applied to the replacement.
type OperationTarget struct {
	ClusterUID string `json:"clusterUID,omitempty"`
	KeeperUID  string `json:"keeperUID,omitempty"`
	DBUID      string `json:"dbUID,omitempty"`
	Generation int64  `json:"generation,omitempty"` // of the DB; only OpReinit checks it
}

// TargetOf returns the target that identifies db and its keeper.
func (c *ClusterData) TargetOf(db *DB) OperationTarget {
	return OperationTarget{
		ClusterUID: c.Cluster.UID, KeeperUID: db.Spec.KeeperUID, DBUID: db.UID, Generation: db.Generation,
	}
}

// OperationArgs holds the arguments of all kinds. Each field names the kinds that use it.
type OperationArgs struct {
	// Timeout limits an OpPreview, and the preparation of an OpSwitchover, during which clients are served. It is in
	// nanoseconds in JSON.
	Timeout time.Duration `json:"timeout,omitempty"`
	// To is the UID of the keeper that takes over in an OpSwitchover; "" selects the best standby.
	To string `json:"to,omitempty"`
	// Force lets an OpSwitchover proceed despite each RefusalForcible.
	Force bool `json:"force,omitempty"`
	// DiscardUnreplicated lets an OpSwitchover proceed despite Inventory.Refusal.
	DiscardUnreplicated bool `json:"discardUnreplicated,omitempty"`
	// Stopping reports that the master is stopped in any case: by its keeper, which has submitted the OpSwitchover, or
	// for an upgrade. So neither a RefusalForcible of the target nor Inventory.Refusal applies.
	Stopping bool `json:"stopping,omitempty"`
	// By is who submitted an OpSwitchover, for the history.
	By string `json:"by,omitempty"`
	// Upstream makes an OpSwitchover a demotion, after which the cluster follows that site (protocol.md W5). An
	// OpPreview checks that site.
	Upstream *StandbyConfig `json:"upstream,omitempty"`
	// Token is that of an OpVerifyToken.
	Token *Token `json:"token,omitempty"`
	// LastStandby lets an OpReinit proceed although no other standby could take over from the master.
	LastStandby bool `json:"lastStandby,omitempty"`
	// Upgrade is the request of an OpUpgrade.
	Upgrade *UpgradeRequest `json:"upgrade,omitempty"`
}

// IsFor reports whether the keeper that self identifies must execute the operation.
func (op Operation) IsFor(self OperationTarget) bool {
	sameDB := op.Target.ClusterUID == self.ClusterUID && op.Target.DBUID == self.DBUID
	return slices.Contains(OperationKinds(), op.Kind) && !op.Kind.IsForLeader() && sameDB
}

// NeedsAuthorization reports whether op is a switchover that asks for more than a move of the master, such as a
// demotion, which changes the spec. Keepers may write the key of a switchover, but must not be able to request that.
func (op Operation) NeedsAuthorization() bool {
	ordinary := OperationArgs{Timeout: op.Args.Timeout, To: op.Args.To, By: op.Args.By, Stopping: op.Args.Stopping}
	return op.Kind == OpSwitchover && op.Args != ordinary
}

// Operations holds the existing operations by kind. It is never modified, only replaced.
type Operations map[OperationKind]Operation

// OperationState says how far an executor has got with an Operation. An operation without a Result is pending.
type OperationState string

// The states of a Result.
const (
	// OperationStarted is the last state of an operation whose end shows in the executor's status instead.
	OperationStarted   OperationState = "started"
	OperationSucceeded OperationState = "succeeded"
	OperationFailed    OperationState = "failed" // or refused; Result.Reason says why
)

// A Result is an executor's answer to an Operation. The leading sentinel stores it, in the transaction that deletes
// the operation. A keeper publishes it in KeeperInfo.Results for as long as the operation exists.
type Result struct {
	ID     string         `json:"id"` // of the operation
	State  OperationState `json:"state"`
	Reason string         `json:"reason,omitempty"`

	// DBUID is the DB that replaces the target of an OpReinit.
	DBUID string `json:"dbUID,omitempty"`
	// Losses lists the unreplicated data that was lost with the master, for an OpSwitchover that has succeeded.
	Losses string `json:"losses,omitempty"`
	// Warning is Switchover.Warning, for an OpSwitchover that has succeeded. For an OpPreview, it says why the demotion
	// may time out.
	Warning string `json:"warning,omitempty"`
	// Unconfirmed is true if the other site doesn't answer during an OpVerifyToken. CommitsAtRisk then says what a
	// promotion without that site's confirmation may lose.
	Unconfirmed   bool   `json:"unconfirmed,omitempty"`
	CommitsAtRisk string `json:"commitsAtRisk,omitempty"`
	// Notes has a line for each of the keepers' UpgradeProgress.Notes, for the checks of an OpUpgrade.
	Notes string `json:"notes,omitempty"`
	// Inventory is the master's, for an OpPreview that has succeeded.
	Inventory *Inventory `json:"inventory,omitempty"`
	// Token is that of a demotion that has succeeded.
	Token *Token `json:"token,omitempty"`
}

// Results holds a keeper's last result of each kind. It is never modified, only replaced.
type Results map[OperationKind]Result

// Of returns the result of op, if there is one.
func (r Results) Of(op Operation) (Result, bool) {
	result, ok := r[op.Kind]
	if !ok || result.ID != op.ID {
		return Result{}, false
	}
	return result, true
}

// Has reports whether op has a result.
func (r Results) Has(op Operation) bool {
	_, ok := r.Of(op)
	return ok
}

// With returns a copy of r in which result is that of op. It sets the result's ID.
func (r Results) With(op Operation, result Result) Results {
	result.ID = op.ID
	next := make(Results, len(r)+1)
	maps.Copy(next, r)
	next[op.Kind] = result
	return next
}

// Without returns a copy of r in which op has no result.
func (r Results) Without(op Operation) Results {
	next := maps.Clone(r)
	if r.Has(op) {
		delete(next, op.Kind)
	}
	return next
}

// For returns the results of the operations in ops, or nil if there are none.
func (r Results) For(ops Operations) Results {
	var current Results
	for _, op := range ops {
		if result, ok := r.Of(op); ok {
			current = current.With(op, result)
		}
	}
	return current
}

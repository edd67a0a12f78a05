// Package progress records what a keeper's steps are doing, and what they have done: for the heartbeat, the history,
// the metrics, the readiness endpoint, and the log lines of 0.17. reconcile.Next never depends on it.
//
// Start with Progress. Package execute calls the methods that record, and package report those that read.
package progress

import (
	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/log"
	"stolon/internal/mono"
)

// Options configures a Progress.
type Options struct {
	Transitions *log.Transitions
	Snapshots   snapshot.Source
	Health      *health.Health
	// Changed is notified when there is a new event, or a new result of an upgrade.
	Changed mono.Signal
}

// Progress is what the steps report about themselves. It is safe for concurrent use, except for CompatLog.
type Progress struct {
	Activity  *Activity
	History   *History
	Metrics   *Metrics
	CompatLog *CompatLog

	changed     mono.Signal
	stepFailure snapshot.Latest[StepFailure]
	slotError   snapshot.Latest[string]
	upgrade     snapshot.Latest[*cluster.UpgradeProgress]
}

// New returns a Progress that has recorded nothing.
func New(o Options) *Progress {
	return &Progress{
		Activity:  &Activity{health: o.Health, snapshots: o.Snapshots, clock: o.Transitions.Clock},
		History:   &History{snapshots: o.Snapshots, changed: o.Changed},
		Metrics:   newMetrics(),
		CompatLog: &CompatLog{log: o.Transitions.Logger, snapshots: o.Snapshots},
		changed:   o.Changed,
	}
}

// StepFailure is the last failure of a step. It lasts until a step of that name succeeds, or there is none to execute.
type StepFailure struct {
	Step    string // reconcile.Traits.Name
	DB      string // UID
	Problem string // "" if the failure is not published
	// Source is published instead of Problem, unless it is zero.
	Source cluster.SourceFault
}

// SetStepFailure records a failure, or with the zero value its end.
func (p *Progress) SetStepFailure(f StepFailure) { p.stepFailure.Set(f) }

// StepFailure returns the current failure, or the zero value.
func (p *Progress) StepFailure() StepFailure { return p.stepFailure.Get() }

// SetSlotError records that a change of the replication slots has failed repeatedly, or with "" that it has succeeded.
func (p *Progress) SetSlotError(message string) { p.slotError.Set(message) }

// SlotError returns the message of the last SetSlotError.
func (p *Progress) SlotError() string { return p.slotError.Get() }

// RecordUpgrade records that the keeper has done its part in the upgrade's phase. Errors may be nil.
func (p *Progress) RecordUpgrade(u *cluster.Upgrade, notes []string, errs ...error) {
	result := &cluster.UpgradeProgress{ID: u.ID, Phase: u.Phase, Notes: notes}
	for _, err := range errs {
		if err != nil {
			result.Errors = append(result.Errors, err.Error())
		}
	}
	p.upgrade.Set(result)
	p.changed.Notify()
}

// Upgrade returns the keeper's result in the last phase of an upgrade in which it had a part, or nil.
func (p *Progress) Upgrade() *cluster.UpgradeProgress { return p.upgrade.Get() }

// RecordUpToDate records that the store has confirmed the keeper's cluster data.
func (p *Progress) RecordUpToDate() {
	p.Metrics.RecordClusterData()
	p.Activity.UpdateHealth() // a step may outlast the readiness
}

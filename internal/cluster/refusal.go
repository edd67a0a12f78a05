package cluster

import (
	"slices"
	"strings"
)

// A SwitchoverRefusal is a reason why the leading sentinel doesn't make a switchover. The leader decides by the same
// values that it publishes for dry runs and for "stolonctl status".
type SwitchoverRefusal struct {
	Kind RefusalKind `json:"kind"`
	Why  string      `json:"reason"`
}

// RefusalKind says what removes a SwitchoverRefusal.
type RefusalKind string

// The kinds of refusals, in the order of their precedence.
const (
	// RefusalPermanent fails a request at once.
	RefusalPermanent RefusalKind = "permanent"
	// RefusalForcible fails a request at once, unless that has OperationArgs.Force.
	RefusalForcible RefusalKind = "forcible"
	// RefusalTemporary may pass, as a lag does. A request waits briefly for that, and a dry run fails.
	RefusalTemporary RefusalKind = "temporary"
	// RefusalPending is expected to pass, because a change is being applied, or will be for the request. A request waits
	// briefly for that, and a dry run succeeds.
	RefusalPending RefusalKind = "pending"
)

// MayPass reports whether a request waits for the end of the refusal.
func (r SwitchoverRefusal) MayPass() bool {
	return r.Kind == RefusalTemporary || r.Kind == RefusalPending
}

// SwitchoverRefusals has all reasons against one switchover.
type SwitchoverRefusals []SwitchoverRefusal

// ForceHint ends the answer to a request that OperationArgs.Force would get accepted.
const ForceHint = "; use --force to continue anyway"

// Decisive returns the answer to a request, or nil if it is accepted. The answer has every reason of its kind, so that
// an operator sees all that --force would override.
func (rs SwitchoverRefusals) Decisive(force bool) *SwitchoverRefusal {
	for _, kind := range []RefusalKind{RefusalPermanent, RefusalForcible, RefusalTemporary, RefusalPending} {
		switch why := rs.Describe(kind); {
		case why == "":
		case kind != RefusalForcible:
			return &SwitchoverRefusal{Kind: kind, Why: why}
		case !force:
			return &SwitchoverRefusal{Kind: kind, Why: why + ForceHint}
		}
	}
	return nil
}

// Describe joins the reasons of one kind. It returns "" if there are none.
func (rs SwitchoverRefusals) Describe(kind RefusalKind) string {
	var reasons []string
	for _, r := range rs {
		if r.Kind == kind {
			reasons = append(reasons, r.Why)
		}
	}
	return strings.Join(reasons, "; ")
}

// RefusalsByTarget has the leading sentinel's refusals, by the requests that they apply to.
type RefusalsByTarget struct {
	// All applies to every switchover and every demotion.
	All SwitchoverRefusals `json:"all,omitempty"`
	// ByTarget applies to a switchover to the keeper with that UID. The key "" stands for the best standby.
	ByTarget map[string]SwitchoverRefusals `json:"byTarget,omitempty"`
}

// Predict returns why an OpSwitchover with these arguments is expected to be refused, or "".
func (r RefusalsByTarget) Predict(args OperationArgs) string {
	refusals := r.All
	if args.Upstream == nil { // a demotion needs no target
		refusals = slices.Concat(refusals, r.ByTarget[args.To])
	}
	if refusal := refusals.Decisive(args.Force); refusal != nil && refusal.Kind != RefusalPending {
		return refusal.Why
	}
	return ""
}

// WithoutFlags returns why "stolonctl switchover" without --to and --force would be refused, or "".
func (r RefusalsByTarget) WithoutFlags() string { return r.Predict(OperationArgs{}) }

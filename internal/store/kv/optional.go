package kv

import "context"

// Examiner is a Backend that can tell how its servers are, for "stolonctl doctor".
type Examiner interface {
	// Examine asks each server. One that doesn't answer is no error.
	Examine(ctx context.Context) ([]Member, error)
}

// EventRecorder is a Backend whose platform shows events to operators, as Kubernetes does.
type EventRecorder interface {
	// RecordEvent publishes an event in the background, if it can. reason is one word in
	// UpperCamelCase.
	RecordEvent(reason, message string)
}

// Member is one server of the store as it was seen.
type Member struct {
	Name    string
	Silence string // why it didn't answer; "" when it did
	Version string // "" when it is not known
	Learner bool   // it has no vote
	Alarms  []string
	// Size of its data, and how large that may be, in bytes; 0: not known.
	Size, Quota int64
}

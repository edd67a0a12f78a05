package kv

import "context"

// A MemberLister is a Backend that can report the status of its servers.
type MemberLister interface {
	// Members queries each server. One that doesn't respond is no error. Listing the alarms takes a write.
	Members(ctx context.Context, withAlarms bool) ([]Member, error)
}

// Member is the status of one server of the store.
type Member struct {
	Name    string
	Error   string // why it counts as down; "" if it doesn't
	Unknown string // why this client can't tell whether it works; Error is then ""
	Denied  bool   // it has responded, but denies this user its version and size
	Version string // "" if unknown
	Learner bool   // it doesn't vote
	Alarms  []string
	URLs    []string // the client URLs that a member of etcd advertises
	// Size is the size of its data and Quota the limit, in bytes; 0 if unknown.
	Size, Quota int64
}

// An EventRecorder is a Backend whose platform shows events to operators, as Kubernetes does.
type EventRecorder interface {
	// RecordEvent publishes an event in the background, on a best-effort basis. reason is one word in UpperCamelCase.
	RecordEvent(reason, message string)
}

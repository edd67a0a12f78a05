package store

import "stolon/internal/store/kv"

// The names of package kv that callers still use. This file goes when the last caller is converted.
type (
	KV            = kv.Pair
	Snapshot      = kv.Snapshot
	Condition     = kv.Condition
	Op            = kv.Op
	Change        = kv.Change
	Lease         = kv.Lease
	Candidacy     = kv.Candidacy
	Backend       = kv.Backend
	NoAnswerError = kv.NoAnswerError
	Mirror        = kv.Mirror
	Examiner      = kv.Examiner
	EventRecorder = kv.EventRecorder
	Member        = kv.Member
)

var (
	ErrConflict  = kv.ErrConflict
	ErrLeaseLost = kv.ErrLeaseLost
	ErrOutcome   = kv.ErrOutcome
	SendMerged   = kv.SendMerged
	BackendLease = kv.BackendLease
)

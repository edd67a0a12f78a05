package store

import (
	"context"
	"errors"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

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
	Mirror        = kv.Mirror
	EventRecorder = kv.EventRecorder
)

var (
	SendMerged   = kv.SendMerged
	BackendLease = kv.BackendLease
)

// Usable is deprecated: use DataRecord.
func (c *Client) Usable(value []byte) (*cluster.ClusterData, error) {
	return c.DataRecord().decode(value)
}

// KeepNewFields is deprecated: use Replace.
func (c *Client) KeepNewFields(cd *cluster.ClusterData) Op {
	return c.keys.put(ExtNewFields, cd.Cluster.NewFields())
}

// AddHistory is deprecated.
func (c *Client) AddHistory(h cluster.History, entries ...cluster.HistoryEntry) Op {
	return c.keys.put(ExtHistory, h.With(entries...))
}

// InfoLease is the lease that a process keeps its info key with. Use it from one
// goroutine at a time. The zero value holds no lease yet.
type InfoLease struct {
	lease   Lease
	ttl     time.Duration
	renewed time.Duration // by the clock of Alive's caller; 0: it was Keep
}

// Renew returns a lease that expires ttl after some moment between call and return, at
// the earliest. It renews the one it has, and grants a new one when there is none, when
// it was lost, or when ttl has changed.
func (il *InfoLease) Renew(ctx context.Context, b Backend, ttl time.Duration) (Lease, error) {
	if il.lease != nil && il.ttl == ttl {
		err := il.lease.Renew(ctx)
		if err == nil {
			return il.lease, nil
		}
		if !errors.Is(err, ErrLeaseLost) {
			return nil, err
		}
		il.lease = nil
	}
	l, err := b.Grant(ctx, ttl)
	if err != nil {
		return nil, err
	}
	il.lease, il.ttl = l, ttl
	return l, nil
}

// RenewIfOld does the same, but only if the last renewal is more than a third of ttl
// before now: what is written often needs no renewal each time.
func (il *InfoLease) RenewIfOld(ctx context.Context, b Backend, ttl, now time.Duration) (Lease, error) {
	if il.lease != nil && il.ttl == ttl && il.renewed != 0 && now-il.renewed < ttl/3 {
		return il.lease, nil
	}
	l, err := il.Renew(ctx, b, ttl)
	if err == nil {
		il.renewed = now
	}
	return l, err
}

// Lost makes the next Renew grant a new lease. Call it when a write has failed because
// the lease was lost.
func (il *InfoLease) Lost() { il.lease = nil }

// Revoke ends the lease, if there is one.
func (il *InfoLease) Revoke(ctx context.Context) error {
	if il.lease == nil {
		return nil
	}
	return il.lease.Revoke(ctx)
}

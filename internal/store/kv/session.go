package kv

import (
	"context"
	"fmt"
	"sync/atomic"
)

// Session is the lease of a candidate. It also counts as lost once the candidate's key is deleted.
type Session struct {
	Lease
	key     string
	keyGone atomic.Bool
}

// NewSession returns the session of the candidate whose key is bound to lease.
func NewSession(lease Lease, key string) *Session { return &Session{Lease: lease, key: key} }

// MarkLost marks the session as lost because its key is gone.
func (s *Session) MarkLost() { s.keyGone.Store(true) }

// Renew implements Lease.
func (s *Session) Renew(ctx context.Context) error {
	if s.keyGone.Load() {
		return fmt.Errorf("candidate key %s is gone: %w", s.key, ErrLeaseLost)
	}
	return s.Lease.Renew(ctx)
}

// Unwrap returns the lease inside the session.
func (s *Session) Unwrap() Lease { return s.Lease }

// BackendLease returns the lease that the backend has granted: l itself, or the one that it wraps, if it has an Unwrap
// method.
func BackendLease(l Lease) Lease {
	for {
		outer, ok := l.(interface{ Unwrap() Lease })
		if !ok {
			return l
		}
		l = outer.Unwrap()
	}
}

// Package store reads and writes the state of a cluster: its cluster data, the infos of its processes, and the records
// that 0.17 doesn't have. Callers use typed values. Keys, JSON and the conditions of each write are confined to this
// package, and the backends to package kv. Nothing here makes decisions.
//
// Start with Client. keys.go names all keys.
//
//   - To read everything, use Client.State or a Watcher; for one value, a Record.
//   - Each daemon publishes its info with a Heartbeat.
//   - The leading sentinel writes through its Candidate.
//   - Operators change the cluster data with the methods in update.go, and request actions with Client.Execute.
//
// Reads are linearizable unless they come from a watch. A write that fails with an error other than ErrConflict or
// ErrLeaseLost may or may not have happened (protocol.md C7).
package store

import (
	"context"
	"errors"
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

var (
	// ErrConflict reports that a condition of a write did not hold, and nothing was written. Read and decide again.
	ErrConflict = kv.ErrConflict
	// ErrLeaseLost reports that a lease or session has ended, and nothing was written.
	ErrLeaseLost = kv.ErrLeaseLost
	// ErrOutcomeUnknown reports that a write was repeated after a lost response and then failed, possibly because the
	// first attempt had succeeded. Read to find out.
	ErrOutcomeUnknown = kv.ErrOutcomeUnknown
)

// TimeoutError is the error of a request that the store did not answer within its timeout.
type TimeoutError = kv.TimeoutError

// UnknownOutcomeError reports that an operator's change or an operation has been sent, but not seen to succeed or fail.
type UnknownOutcomeError struct {
	Cause error
	// Withdrawn reports that the operation has been deleted. An executor that has already started may still complete the
	// operation. If Withdrawn is false, the operation expires within seconds.
	Withdrawn bool
}

func (e *UnknownOutcomeError) Error() string { return e.Cause.Error() }
func (e *UnknownOutcomeError) Unwrap() error { return e.Cause }

// isUnanswered reports whether a write has failed without a refusal by the store.
func isUnanswered(err error) bool {
	return errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, context.Canceled)
}

// Client accesses one cluster. It is safe for concurrent use.
type Client struct {
	// MaxDataSize is how many bytes the cluster data may take in this store; 0 for no limit. Callers enforce it.
	MaxDataSize int

	backend kv.Backend
	keys    layout
	cache   *decodeCache
}

// NewClient returns a client for the cluster below prefix, such as "stolon/cluster".
func NewClient(backend kv.Backend, prefix, clusterName string) *Client {
	return &Client{backend: backend, keys: newLayout(prefix, clusterName), cache: &decodeCache{}}
}

// With returns a client of the same cluster that uses another backend. Both share their decoded values.
func (c *Client) With(backend kv.Backend) *Client {
	return &Client{MaxDataSize: c.MaxDataSize, backend: backend, keys: c.keys, cache: c.cache}
}

// Close ends all watches and candidacies, without resigning, and closes the connections.
func (c *Client) Close() error { return c.backend.Close() }

// ClusterData reads the cluster data and its revision without validating it, for programs that display or repair it.
// The caller may modify the result. It is nil if the key doesn't exist or holds JSON null. The revision is 0 if the key
// doesn't exist or the store has not answered.
func (c *Client) ClusterData(ctx context.Context) (*cluster.ClusterData, int64, error) {
	record := Record[*cluster.ClusterData]{client: c, key: c.keys.ClusterDataKey(), decode: DecodeClusterData}
	data, err := record.Get(ctx)
	if err != nil {
		return nil, 0, fmt.Errorf("read cluster data: %w", err)
	}
	return data.Value, data.Revision, data.Unusable
}

// History reads the cluster's history. It is nil if it is absent or undecodable.
func (c *Client) History(ctx context.Context) (cluster.History, error) {
	history, err := jsonRecord[cluster.History](c, c.keys.ExtKey(ExtHistory)).Get(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the history: %w", err)
	}
	return history.Value, nil
}

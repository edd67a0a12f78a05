package store

import (
	"context"
	"fmt"

	"stolon/internal/cluster"
)

// History reads what was done to the cluster; nil when nothing was recorded yet.
func (c *Client) History(ctx context.Context) (cluster.History, error) {
	kv, err := c.Get(ctx, c.ExtKey(cluster.ExtHistory))
	if err != nil {
		return nil, fmt.Errorf("read the history: %w", err)
	}
	if kv == nil {
		return nil, nil
	}
	return cluster.ParseHistory(kv.Value), nil
}

// History returns what was done to the cluster; nil when nothing was recorded yet.
func (st *State) History() cluster.History {
	return cluster.ParseHistory(st.Ext[cluster.ExtHistory].Value)
}

// AddHistory returns the write that adds entries to the history. It belongs to a write of
// the cluster data that was read before, or together with, the history: the entries of others
// who do the same can't be lost then. A write without the cluster data needs the condition that
// neither they nor the history have changed, and may be lost itself: only the leading sentinel
// makes one, of entries that it can add again.
func (c *Client) AddHistory(h cluster.History, entries ...cluster.HistoryEntry) Op {
	return Op{Key: c.ExtKey(cluster.ExtHistory), Value: Encode(h.With(entries...))}
}

// Decisions reads the recordings of the last decisions about the master. They need not be part
// of a State: Kubernetes keeps them in another object.
func (c *Client) Decisions(ctx context.Context) (cluster.RecordedDecisions, error) {
	kv, err := c.Get(ctx, c.ExtKey(cluster.ExtDecisions))
	if err != nil {
		return nil, fmt.Errorf("read the recorded decisions: %w", err)
	}
	if kv == nil {
		return nil, nil
	}
	return cluster.ParseRecordedDecisions(kv.Value), nil
}

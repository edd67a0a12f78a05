package store

import (
	"context"
	"fmt"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

// A Candidate is a sentinel in the leader election. Each of its writes requires that it is the leader when the store
// applies it, and otherwise returns ErrConflict. So a leader that was suspended and replaced can't act
// (protocol.md S1).
type Candidate struct {
	client    *Client
	candidacy kv.Candidacy
}

// JoinElection enters the leader election, compatibly with 0.17. The candidacy lasts until Resign, the end of ctx, or
// the loss of its session. The call itself is limited by the backend's request timeout.
func (c *Client) JoinElection(ctx context.Context, uid string, sessionTTL time.Duration) (*Candidate, error) {
	candidacy, err := c.backend.Campaign(ctx, c.keys.ElectionKey(), uid, sessionTTL)
	if err != nil {
		return nil, err
	}
	return &Candidate{client: c, candidacy: candidacy}, nil
}

// LeaderUID returns the UID of the leading sentinel, or "" if there is none.
func (c *Client) LeaderUID(ctx context.Context) (string, error) {
	return c.backend.Leader(ctx, c.keys.ElectionKey())
}

// DeposeSentinel ends the session of a sentinel, so that the next candidate leads at once. A UID that is not a
// candidate is no error.
func (c *Client) DeposeSentinel(ctx context.Context, uid string) error {
	return c.backend.Depose(ctx, c.keys.ElectionKey(), uid)
}

// Elected is closed when the candidate becomes the leader.
func (c *Candidate) Elected() <-chan struct{} { return c.candidacy.Elected() }

// Renew extends the session. Call it at least every third of the TTL, elected or not. After ErrLeaseLost the candidacy
// is over.
func (c *Candidate) Renew(ctx context.Context) error { return c.candidacy.Lease().Renew(ctx) }

// Resign leaves the election, so that the next candidate leads at once.
func (c *Candidate) Resign(ctx context.Context) error { return c.candidacy.Resign(ctx) }

// A Decision is what the leading sentinel writes in one transaction.
type Decision struct {
	Data *cluster.ClusterData
	// Records are all records after the decision. Only those that differ from the State's are written.
	Records cluster.Records
	// History replaces the history, unless it is nil.
	History cluster.History
}

// Commit writes a decision that was based on st, if the cluster data and the operations that it answers are
// unchanged since.
func (c *Candidate) Commit(ctx context.Context, st *State, d Decision) error {
	keys := c.client.keys

	var ops []kv.Op
	conds := []kv.Condition{c.candidacy.Leading()}
	// The decision to replace an elected master may rely on the absence of its registration (protocol.md S11).
	if st.Election != nil && d.Data.Cluster.Status.Master != st.Election.DB {
		key := st.electedTimelineKey()
		conds = append(conds, kv.Condition{Key: key, Revision: st.pair(key).Revision})
	}
	changed := changedRecords(st.Records, d.Records)
	for _, name := range cluster.SortedKeys(changed) {
		ops = append(ops, c.recordOp(name, changed[name]))
		if key := keys.ExtKey(name); strings.HasPrefix(name, ExtOperations) { // the submitter may have replaced the operation
			conds = append(conds, kv.Condition{Key: key, Revision: st.pair(key).Revision})
		}
	}
	if d.History != nil {
		ops = append(ops, kv.Op{Key: keys.ExtKey(ExtHistory), Value: Encode(d.History)})
	}

	_, err := commitData(ctx, c.client, d.Data, st.DataRevision, ops, conds...)
	return err
}

// SaveHistory replaces the history of st, if neither the history nor the cluster data has changed since st was read.
// The cluster data keeps its revision, so another writer may overwrite the new entries: use SaveHistory only for
// entries that can be added again.
func (c *Candidate) SaveHistory(ctx context.Context, st *State, history cluster.History) error {
	key := c.client.keys.ExtKey(ExtHistory)
	conds := []kv.Condition{
		c.client.keys.dataUnchanged(st.DataRevision), {Key: key, Revision: st.pair(key).Revision}, c.candidacy.Leading(),
	}
	if _, err := c.client.backend.Commit(ctx, conds, []kv.Op{{Key: key, Value: Encode(history)}}); err != nil {
		return fmt.Errorf("write %s: %w", key, err)
	}
	return nil
}

// recordOp returns the write of a key below ext/. A nil value deletes it.
func (c *Candidate) recordOp(name string, value []byte) kv.Op {
	op := kv.Op{Key: c.client.keys.ExtKey(name), Value: value, Delete: value == nil}
	if name == ExtSwitchover && !op.Delete { // a switchover ends with the session of its leader
		op.Lease = c.candidacy.Lease()
	}
	return op
}

package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

// ErrReplaced reports that Replace found other cluster data than the caller had seen.
var ErrReplaced = errors.New("the cluster data was created or replaced in the meantime; nothing was written")

// errNoChange ends a compare-and-swap without a write.
var errNoChange = errors.New("nothing to change")

// A transaction is the result of one attempt of compareAndSwap.
type transaction struct {
	data    *cluster.ClusterData
	ops     []kv.Op // writes to records
	history []cluster.HistoryEntry
}

// compareAndSwap makes one change of an operator. It reads the state, and writes the transaction that build returns for
// that state. It starts again if the cluster data has changed in between, until ctx ends. If build returns errNoChange,
// compareAndSwap returns nil. If the write gets no answer, it returns an *UnknownOutcomeError.
//
// Each transaction writes the cluster data, even if the data is unchanged. So a sentinel can't commit a decision that
// is based on the earlier state (protocol.md S18), and no entry of the history is lost.
func (c *Client) compareAndSwap(ctx context.Context, build func(*State) (transaction, error)) error {
	for {
		st, err := c.State(ctx)
		if err != nil {
			return err
		}

		tx, err := build(st)
		if errors.Is(err, errNoChange) {
			return nil
		}
		if err != nil {
			return err
		}

		if len(tx.history) > 0 {
			tx.ops = append(tx.ops, c.keys.put(ExtHistory, st.History().With(tx.history...)))
		}
		_, err = commitData(ctx, c, tx.data, st.DataRevision, tx.ops)
		if isUnanswered(err) {
			return &UnknownOutcomeError{Cause: err}
		}
		if !errors.Is(err, ErrConflict) {
			return err
		}
	}
}

// modify is compareAndSwap for an edit of the existing cluster data. edit gets a transaction with a copy of the cluster
// data, or with nil if there is none. The fields of the spec that 0.17 has dropped are restored before the edit, and
// recorded after it.
func (c *Client) modify(ctx context.Context, edit func(*State, *transaction) error) error {
	return c.compareAndSwap(ctx, func(st *State) (tx transaction, err error) {
		if st.HasData() {
			if tx.data, err = DecodeClusterData(st.pair(c.keys.ClusterDataKey()).Value); err != nil {
				return tx, err
			}
		}
		if tx.data.HasSpec() {
			tx.data.Cluster.RestoreExtensions(st.SpecExtensions)
		}

		if err := edit(st, &tx); err != nil {
			return tx, err
		}

		if tx.data.HasSpec() {
			if fields := tx.data.Cluster.SpecExtensions(); extensionsChanged(st.SpecExtensions, fields) {
				tx.ops = append(tx.ops, c.keys.put(ExtSpecExtensions, fields))
			}
		}
		return tx, nil
	})
}

// modifyUsable is like modify, but fails if the cluster data is absent or unusable.
func (c *Client) modifyUsable(ctx context.Context, edit func(*State, *transaction) error) error {
	return c.modify(ctx, func(st *State, tx *transaction) error {
		if st.Unusable != nil {
			return st.Unusable
		}
		if st.Data == nil {
			return errors.New("there is no cluster data")
		}
		return edit(st, tx)
	})
}

func extensionsChanged(stored *cluster.SpecExtensions, next cluster.SpecExtensions) bool {
	if stored == nil {
		return len(next.Fields) > 0
	}
	return !bytes.Equal(Encode(stored), Encode(next))
}

// Update changes the cluster data with edit, which is called again after each conflict. The argument of edit is nil if
// there is no cluster data, and has not been validated. After edit, each function of entries returns an entry for the
// history. An entry without What is left out.
func (c *Client) Update(
	ctx context.Context, edit func(*cluster.ClusterData) error, entries ...func() cluster.HistoryEntry,
) error {
	return c.modify(ctx, func(_ *State, tx *transaction) error {
		if err := edit(tx.data); err != nil {
			return err
		}
		for _, entryOf := range entries {
			if entry := entryOf(); entry.What != "" {
				tx.history = append(tx.history, entry)
			}
		}
		return nil
	})
}

// A Replacement is new cluster data that takes the place of whatever the store holds.
type Replacement struct {
	Data *cluster.ClusterData
	// Old is the cluster data that the operator has seen; nil if it was absent or undecodable. OldExists distinguishes
	// these two cases.
	Old       *cluster.ClusterData
	OldExists bool
	// DiscardData allows the keepers to discard their present data for the new cluster. Otherwise the permission that
	// an earlier Replacement gave is revoked.
	DiscardData bool
	// Deliberate is that of cluster.InitRecord.
	Deliberate bool
	Entry      cluster.HistoryEntry
}

// Replace writes new cluster data, even if the sentinel has changed the old one since it was read. It returns
// ErrReplaced if the old one was created, replaced or repaired since.
//
// The write is conditional all the same: a request that the store applies late must not replace the data of a cluster
// that is in use by then (protocol.md C7).
func (c *Client) Replace(ctx context.Context, r Replacement) error {
	uid := r.Data.Cluster.UID
	var lost error // of a write without a response, until a read has shown its outcome
	build := func(st *State) (transaction, error) {
		responseLost := lost != nil
		lost = nil
		if responseLost && clusterUID(st.Data) == uid {
			return transaction{}, errNoChange // the previous attempt has succeeded
		}
		if clusterUID(st.Data) != clusterUID(r.Old) || st.HasData() != r.OldExists {
			return transaction{}, ErrReplaced
		}

		initOp := c.keys.delete(ExtInit)
		if r.DiscardData {
			record := cluster.NewInitRecord(uid, st.Data, st.Init, st.Keepers)
			record.Deliberate = r.Deliberate
			initOp = c.keys.put(ExtInit, record)
		}
		return transaction{
			data:    r.Data,
			ops:     []kv.Op{c.keys.put(ExtSpecExtensions, r.Data.Cluster.SpecExtensions()), initOp},
			history: []cluster.HistoryEntry{r.Entry},
		}, nil
	}

	for {
		err := c.compareAndSwap(ctx, build)
		// Only a new cluster UID shows whether a write with an unknown outcome has happened.
		if !errors.Is(err, ErrOutcomeUnknown) || uid == clusterUID(r.Old) {
			return cmp.Or(lost, err)
		}
		lost = err
	}
}

// Pause pauses the cluster until Resume, unless check returns an error for the current state. It sets the pause's
// ClusterUID.
func (c *Client) Pause(
	ctx context.Context, pause cluster.Pause, check func(*State) error, entry cluster.HistoryEntry,
) error {
	return c.modifyUsable(ctx, func(st *State, tx *transaction) error {
		pause.ClusterUID = st.Data.Cluster.UID
		tx.add(c.keys.put(ExtPause, pause), entry)
		return check(st)
	})
}

// Resume ends the pause and returns it, or nil if the cluster was not paused.
func (c *Client) Resume(ctx context.Context, entry cluster.HistoryEntry) (*cluster.Pause, error) {
	var ended *cluster.Pause
	err := c.modifyUsable(ctx, func(st *State, tx *transaction) error {
		if ended = st.Pause; ended == nil {
			return errNoChange
		}
		tx.data.ResetMasterHealth()
		tx.add(c.keys.delete(ExtPause), entry)
		return nil
	})
	return ended, err
}

// Schedule stores a scheduled switchover in place of any other. It fails if the cluster or its master is no longer the
// one that s names.
func (c *Client) Schedule(ctx context.Context, s cluster.ScheduledSwitchover, entry cluster.HistoryEntry) error {
	return c.modifyUsable(ctx, func(st *State, tx *transaction) error {
		if st.Data.Cluster.UID != s.ClusterUID || st.Data.Cluster.Status.Master != s.Master {
			return errors.New("the master has moved in the meantime; run the command again")
		}
		tx.add(c.keys.put(ExtScheduled, s), entry)
		return nil
	})
}

// Unschedule deletes the scheduled switchover, even an invalid one, and reports whether there was one.
func (c *Client) Unschedule(ctx context.Context, entry cluster.HistoryEntry) (found bool, err error) {
	err = c.modifyUsable(ctx, func(st *State, tx *transaction) error {
		if found = st.pair(c.keys.ExtKey(ExtScheduled)).Key != ""; !found {
			return errNoChange
		}
		tx.add(c.keys.delete(ExtScheduled), entry)
		return nil
	})
	return found && err == nil, err
}

// add adds a write to a record, and its entry in the history.
func (tx *transaction) add(op kv.Op, entry cluster.HistoryEntry) {
	tx.ops = append(tx.ops, op)
	tx.history = append(tx.history, entry)
}

// PutClusterData writes the cluster data and nothing else, if it has the given revision; 0 means that it must not
// exist. It returns the new revision, or ErrConflict.
func (c *Client) PutClusterData(ctx context.Context, cd *cluster.ClusterData, revision int64) (int64, error) {
	return commitData(ctx, c, cd, revision, nil)
}

// commitData is PutClusterData with further writes and conditions in the same transaction.
func commitData(
	ctx context.Context, c *Client, cd *cluster.ClusterData, revision int64, ops []kv.Op, conds ...kv.Condition,
) (int64, error) {
	conds = append([]kv.Condition{c.keys.dataUnchanged(revision)}, conds...)
	ops = append([]kv.Op{{Key: c.keys.ClusterDataKey(), Value: Encode(cd)}}, ops...)
	written, err := c.backend.Commit(ctx, conds, ops)
	if err != nil {
		return 0, fmt.Errorf("write cluster data: %w", err)
	}
	return written, nil
}

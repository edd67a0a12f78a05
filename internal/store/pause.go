package store

import (
	"context"
	"encoding/json"
	"errors"

	"stolon/internal/cluster"
)

// Pause has the cluster, whose UID it fills in, left as it is until Resume. May is given what the store holds,
// and returns why that can't be; did is what the history says.
//
// The pause is written together with the cluster data, so that a sentinel that has decided
// on what was before can't write that any more (doc/protocol.md S18).
func (c *Client) Pause(ctx context.Context, p cluster.Pause, may func(*State) error, did cluster.HistoryEntry) error {
	return c.withData(ctx, func(st *State, cd *cluster.ClusterData) ([]Op, error) {
		p.ClusterUID = cd.Cluster.UID
		return []Op{{Key: c.ExtKey(cluster.ExtPause), Value: Encode(p)}, c.AddHistory(st.History(), did)}, may(st)
	})
}

// Resume ends the pause and returns it, nil when there was none.
func (c *Client) Resume(ctx context.Context, did cluster.HistoryEntry) (*cluster.Pause, error) {
	var was *cluster.Pause
	err := c.withData(ctx, func(st *State, cd *cluster.ClusterData) ([]Op, error) {
		if was = st.Pause(); was == nil {
			return nil, errNothingToDo
		}
		cd.ResetMasterHealth()
		return []Op{{Key: c.ExtKey(cluster.ExtPause), Delete: true}, c.AddHistory(st.History(), did)}, nil
	})
	if errors.Is(err, errNothingToDo) {
		err = nil
	}
	return was, err
}

// Pause returns the pause of the cluster, nil when it isn't paused.
func (st *State) Pause() *cluster.Pause {
	var p *cluster.Pause
	if json.Unmarshal(st.Ext[cluster.ExtPause].Value, &p) != nil || p == nil || st.Data == nil || st.Data.Cluster == nil || p.ClusterUID != st.Data.Cluster.UID {
		return nil
	}
	return p
}

var errNothingToDo = errors.New("nothing to do")

// withData writes the cluster data as edit leaves it, with other writes, as often as
// others write in between.
func (c *Client) withData(ctx context.Context, edit func(*State, *cluster.ClusterData) ([]Op, error)) error {
	for {
		st, err := c.State(ctx)
		if err != nil {
			return err
		}
		if st.Unusable != nil {
			return st.Unusable
		}
		if st.Data == nil {
			return errors.New("there is no cluster data")
		}
		cd := st.Data.Clone()
		cd.Cluster.RestoreNewFields(st.NewFields())
		ops, err := edit(st, cd)
		if err != nil {
			return err
		}
		_, err = c.PutClusterData(ctx, cd, st.DataRevision, nil, append(ops, c.updated(cd, st.NewFields())...)...)
		if !errors.Is(err, ErrConflict) {
			return err
		}
	}
}

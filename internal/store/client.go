// Package store reads and writes the records of a cluster.
package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

// MinTTL is the shortest time to live of an info key, as in 0.17.
const MinTTL = kv.MinInfoTTL

// Client reads and writes one cluster's keys.
type Client struct {
	Backend
	base    string
	decoder *decoder
}

// NewClient returns a client for the cluster below prefix, such as
// "stolon/cluster". Slashes are cleaned; a leading one is kept, since etcd
// tells such keys apart.
func NewClient(b Backend, prefix, clusterName string) *Client {
	return &Client{Backend: b, base: path.Join(prefix, clusterName), decoder: &decoder{}}
}

// With returns a client of the same cluster that reads and writes through b. Both
// decode a value once between them.
func (c *Client) With(b Backend) *Client {
	return &Client{Backend: b, base: c.base, decoder: c.decoder}
}

// Keys of a cluster.

func (c *Client) Base() string                { return c.base + "/" }
func (c *Client) ClusterDataKey() string      { return c.base + "/clusterdata" }
func (c *Client) KeeperKey(u string) string   { return c.base + "/keepers/info/" + u }
func (c *Client) SentinelKey(u string) string { return c.base + "/sentinels/info/" + u }
func (c *Client) ProxyKey(u string) string    { return c.base + "/proxies/info/" + u }

// ElectionKey returns the prefix of the sentinels' election.
func (c *Client) ElectionKey() string { return c.base + "/sentinel-leader" }

// ExtKey returns the key of something that 0.17 doesn't have. 0.17 never looks below
// ext/.
func (c *Client) ExtKey(name string) string { return c.base + "/ext/" + name }

// State is everything below a cluster's base, decoded.
type State struct {
	// Revision of the snapshot, for telling older from newer, and that of the
	// key that was written last, by which a watch's copy compares with a read.
	Revision, Newest int64
	// Data is nil when there is no cluster data. DataErr is why existing
	// cluster data could not be decoded; Data is nil then too. Unusable is DataErr, or why
	// the decoded Data can't be used (ClusterData.Check).
	Data         *cluster.ClusterData
	DataRevision int64 // 0 when the key does not exist
	DataErr      error
	Unusable     error
	Keepers      map[string]cluster.KeeperInfo // by their UID
	Sentinels    map[string]cluster.SentinelInfo
	Proxies      map[string]cluster.ProxyInfo
	Ext          map[string]KV // by name below ext/
	// Strays are keys among the candidates of the sentinels' election that no lease
	// holds. They are no candidates, but 0.17's sentinels wait for them for ever.
	Strays []string
	// Undecodable are the keys whose value could not be read: one bad info must
	// not hide the others.
	Undecodable map[string]error
}

// State reads everything of the cluster at one moment.
func (c *Client) State(ctx context.Context) (*State, error) {
	snap, err := c.List(ctx, c.Base())
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", c.Base(), err)
	}
	return c.Decode(snap), nil
}

// Decode returns the State that a snapshot of Base holds. It shares with the State
// before what has not changed since, so treat a State as read only.
func (c *Client) Decode(snap Snapshot) *State {
	c.decoder.bound(len(snap.KVs))
	st := &State{
		Revision:    snap.Revision,
		Keepers:     map[string]cluster.KeeperInfo{},
		Sentinels:   map[string]cluster.SentinelInfo{},
		Proxies:     map[string]cluster.ProxyInfo{},
		Ext:         map[string]KV{},
		Undecodable: map[string]error{},
	}
	candidates := false
	for _, kv := range snap.KVs {
		st.Newest = max(st.Newest, kv.Revision)
		rel := strings.TrimPrefix(kv.Key, c.Base())
		var err error
		switch {
		case rel == "clusterdata":
			st.DataRevision = kv.Revision
			is, err := c.check(kv.Value)
			st.Data, st.DataErr, st.Unusable = is.data, err, is.unusable
		case strings.HasPrefix(rel, "keepers/info/"):
			err = decodeInto(st.Keepers, kv, c.decoder, func(i cluster.KeeperInfo) string { return i.UID })
		case strings.HasPrefix(rel, "sentinels/info/"):
			err = decodeInto(st.Sentinels, kv, c.decoder, func(i cluster.SentinelInfo) string { return i.UID })
		case strings.HasPrefix(rel, "proxies/info/"):
			err = decodeInto(st.Proxies, kv, c.decoder, func(i cluster.ProxyInfo) string { return i.UID })
		case strings.HasPrefix(rel, "sentinel-leader/") && kv.Leased:
			candidates = true
		case strings.HasPrefix(rel, "sentinel-leader/"):
			st.Strays = append(st.Strays, kv.Key)
		case strings.HasPrefix(rel, "ext/"):
			st.Ext[strings.TrimPrefix(rel, "ext/")] = kv
		}
		if err != nil {
			st.Undecodable[kv.Key] = err
		}
	}
	if !candidates {
		st.Strays = nil // they keep no sentinel from leading
	}
	return st
}

// decodeInto puts an info into m by its uid, which is the end of its key too: an
// info under another key would speak for a process that didn't write it.
func decodeInto[T any](m map[string]T, kv KV, d *decoder, uidOf func(T) string) error {
	info, err := d.decodeChanged(kv.Key, kv.Value, func(value []byte) (any, error) {
		var v T
		err := json.Unmarshal(value, &v)
		return v, err
	})
	if err != nil {
		return err
	}
	v := info.(T)
	uid := uidOf(v)
	if uid != path.Base(kv.Key) || !cluster.ValidUID(uid) {
		return fmt.Errorf("the uid inside is %q", uid)
	}
	m[uid] = v
	return nil
}

// ErrUndecodable reports cluster data that can't be read, as when it was cut off.
var ErrUndecodable = errors.New("decode cluster data")

// DecodeClusterData decodes the stored form and checks that it is one, not
// what it says. JSON null is no cluster data: nil, nil.
func DecodeClusterData(value []byte) (*cluster.ClusterData, error) {
	var cd *cluster.ClusterData
	if err := cluster.Unmarshal(value, &cd); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUndecodable, err)
	}
	if cd == nil {
		return nil, nil
	}
	if cd.FormatVersion != cluster.FormatVersion {
		return nil, &cluster.FormatError{Version: cd.FormatVersion}
	}
	// Every process reads each entry of these maps; a null among them would crash them all.
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		if cd.Keepers[uid] == nil {
			return nil, fmt.Errorf("%w: keeper %q is null", ErrUndecodable, uid)
		}
	}
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		if cd.DBs[uid] == nil {
			return nil, fmt.Errorf("%w: db %q is null", ErrUndecodable, uid)
		}
	}
	return cd, nil
}

// ClusterData reads the cluster data: nil with revision 0 when the key does
// not exist, nil with its revision when it holds JSON null.
func (c *Client) ClusterData(ctx context.Context) (*cluster.ClusterData, int64, error) {
	kv, err := c.Get(ctx, c.ClusterDataKey())
	if err != nil {
		return nil, 0, fmt.Errorf("read cluster data: %w", err)
	}
	if kv == nil {
		return nil, 0, nil
	}
	cd, err := DecodeClusterData(kv.Value)
	return cd, kv.Revision, err
}

// PutClusterData writes the cluster data if it still has revision (0: does not
// exist) and the other conditions hold, together with ops. It returns the new
// revision, or ErrConflict.
func (c *Client) PutClusterData(ctx context.Context, cd *cluster.ClusterData, revision int64, conds []Condition, ops ...Op) (int64, error) {
	conds = append([]Condition{{Key: c.ClusterDataKey(), Revision: revision}}, conds...)
	rev, err := c.Commit(ctx, conds, append([]Op{{Key: c.ClusterDataKey(), Value: Encode(cd)}}, ops...))
	if err != nil {
		return 0, fmt.Errorf("write cluster data: %w", err)
	}
	return rev, nil
}

// Update reads the cluster data, applies edit and writes it back, starting
// over when another writer got there first. It ends with ctx. Fields of the spec
// that 0.17 has left out are in place when edit is called. did returns what the
// history is to say of the change that edit made.
func (c *Client) Update(ctx context.Context, edit func(*cluster.ClusterData) error, did ...func() cluster.HistoryEntry) error {
	for {
		cd, rev, err := c.ClusterData(ctx)
		if err != nil {
			return err
		}
		// Read after the data, it is not older: a later change of both is a conflict.
		kept, err := c.NewFields(ctx)
		if err != nil {
			return err
		}
		if cd != nil && cd.Cluster != nil && cd.Cluster.Spec != nil {
			cd.Cluster.RestoreNewFields(kept)
		}
		if err := edit(cd); err != nil {
			return err
		}
		ops := c.updated(cd, kept)
		for _, did := range did {
			entry := did()
			if entry.What == "" {
				continue // nothing worth telling
			}
			h, err := c.History(ctx)
			if err != nil {
				return err
			}
			ops = append(ops, c.AddHistory(h, entry))
		}
		if _, err := c.PutClusterData(ctx, cd, rev, nil, ops...); !errors.Is(err, ErrConflict) {
			return err
		}
	}
}

// Encode returns the stored form of v, one of package cluster's types, all of
// which can be encoded.
func Encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("store: encode: " + err.Error())
	}
	return b
}

package store

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

// State is everything that the store holds of a cluster at one revision. It shares unchanged values with other States
// and must not be modified.
type State struct {
	// View.Data is nil if there is no cluster data, or if it can't be decoded.
	cluster.View
	Sentinels map[string]cluster.SentinelInfo // by UID

	// Revision is the revision of the store.
	Revision int64
	// DataRevision is the revision of the cluster data; 0 if the key doesn't exist.
	DataRevision int64
	// DataErr is why the cluster data can't be decoded.
	DataErr error
	// Unusable is DataErr, or why Data is invalid.
	Unusable error

	// Strays are keys among the candidates of the leader election that have no lease. Such keys are no candidates, but
	// sentinels of 0.17 wait for them forever.
	Strays []string
	// Undecodable has the errors of the infos that were left out, by key.
	Undecodable map[string]error

	keys  layout
	pairs []kv.Pair
}

// State reads the whole cluster linearizably.
func (c *Client) State(ctx context.Context) (*State, error) {
	snapshot, err := c.backend.List(ctx, c.keys.Base())
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", c.keys.Base(), err)
	}
	return c.decode(snapshot), nil
}

// decode returns the State of a snapshot of the cluster's keys.
func (c *Client) decode(snapshot kv.Snapshot) *State {
	st := &State{
		Keepers:         map[string]cluster.KeeperInfo{},
		Proxies:         map[string]cluster.ProxyInfo{},
		KeeperRevisions: map[string]int64{},
		Sentinels:       map[string]cluster.SentinelInfo{},
		Revision:        snapshot.Revision,
		Undecodable:     map[string]error{},
		keys:            c.keys,
		pairs:           snapshot.Pairs,
	}

	// The validity of records depends on the cluster data.
	if pair := st.pair(c.keys.ClusterDataKey()); pair.Key != "" {
		c.cache.trim(len(snapshot.Pairs)) // a snapshot without this key may be of a part of the cluster

		validated, err := decodeCached(c.cache, pair.Key, pair.Value, decodeAndValidate)
		st.Data = validated.data
		st.DataRevision = pair.Revision
		st.DataErr = err
		st.Unusable = validated.unusable
	}

	hasCandidates := false
	for _, pair := range snapshot.Pairs {
		st.Newest = max(st.Newest, pair.Revision)

		var err error
		switch name := strings.TrimPrefix(pair.Key, c.keys.Base()); {
		case strings.HasPrefix(name, keepersDir):
			st.KeeperRevisions[strings.TrimPrefix(name, keepersDir)] = pair.Revision
			err = decodeInfo(c.cache, pair, st.Keepers, func(i cluster.KeeperInfo) string { return i.UID })
		case strings.HasPrefix(name, sentinelsDir):
			err = decodeInfo(c.cache, pair, st.Sentinels, func(i cluster.SentinelInfo) string { return i.UID })
		case strings.HasPrefix(name, proxiesDir):
			err = decodeInfo(c.cache, pair, st.Proxies, func(i cluster.ProxyInfo) string { return i.UID })
		case strings.HasPrefix(name, electionName+"/") && pair.Leased:
			hasCandidates = true
		case strings.HasPrefix(name, electionName+"/"):
			st.Strays = append(st.Strays, pair.Key)
		case strings.HasPrefix(name, extDir):
			decodeRecord(&st.Records, strings.TrimPrefix(name, extDir), pair.Value, clusterUID(st.Data))
		}
		if err != nil {
			st.Undecodable[pair.Key] = err
		}
	}

	if !hasCandidates {
		st.Strays = nil // no sentinel waits for them
	}
	st.dropUnauthorizedSwitchover()
	if st.Election != nil {
		pair := st.pair(st.electedTimelineKey())
		st.PromotionBegun = pair.Key != "" && mayBeCreator(decodeCreators(pair.Value), st.Election.DB)
	}
	return st
}

// electedTimelineKey returns the key in which the DB of st.Election registers before its promotion.
func (st *State) electedTimelineKey() string {
	return st.keys.timelinesPrefix(st.Election.ClusterUID) + strconv.FormatUint(st.Election.Timeline+1, 10)
}

// dropUnauthorizedSwitchover ignores a request that needs an authorization and lacks it. The authorization is a copy of
// the request under a key that keepers can't write.
func (st *State) dropUnauthorizedSwitchover() {
	if !st.Operations[cluster.OpSwitchover].NeedsAuthorization() {
		return
	}
	request := st.pair(st.keys.OperationKey(cluster.OpSwitchover))
	if !bytes.Equal(request.Value, st.pair(st.keys.ExtKey(ExtAuthorization)).Value) {
		delete(st.Operations, cluster.OpSwitchover)
	}
}

// decodeInfo adds an info to infos. The UID in the info must be that of its key, or one process could report for
// another.
func decodeInfo[T any](cache *decodeCache, pair kv.Pair, infos map[string]T, uidOf func(T) string) error {
	info, err := decodeCached(cache, pair.Key, pair.Value, decodeJSON[T])
	if err != nil {
		return err
	}

	uid := uidOf(info)
	if uid != path.Base(pair.Key) || !cluster.ValidUID(uid) {
		return fmt.Errorf("the uid inside is %q", uid)
	}
	infos[uid] = info
	return nil
}

// clusterUID returns the UID of the cluster, or "" if there is none.
func clusterUID(cd *cluster.ClusterData) string {
	if cd == nil || cd.Cluster == nil {
		return ""
	}
	return cd.Cluster.UID
}

// pair returns a key of the state, or the zero Pair if it doesn't exist.
func (st *State) pair(key string) kv.Pair {
	for _, pair := range st.pairs {
		if pair.Key == key {
			return pair
		}
	}
	return kv.Pair{}
}

// HasData reports whether cluster data exists, even if it can't be decoded.
func (st *State) HasData() bool { return st.Data != nil || st.DataErr != nil }

// History returns the cluster's history; nil if nothing was recorded.
func (st *State) History() cluster.History {
	return cluster.ParseHistory(st.pair(st.keys.ExtKey(ExtHistory)).Value)
}

// InfoRevisions has the revision at which each keeper and proxy last published its info, by UID.
type InfoRevisions struct {
	Keepers, Proxies map[string]int64
}

// InfoRevisions returns the revisions of those infos, including the undecodable ones.
func (st *State) InfoRevisions() InfoRevisions {
	below := func(prefix string) map[string]int64 {
		revisions := map[string]int64{}
		for _, pair := range st.pairs {
			if uid, ok := strings.CutPrefix(pair.Key, prefix); ok {
				revisions[uid] = pair.Revision
			}
		}
		return revisions
	}
	return InfoRevisions{
		Keepers: below(st.keys.KeeperKey("")),
		Proxies: below(st.keys.ProxyKey("")),
	}
}

// Dump returns every stored value by its key below the cluster's prefix, for a support bundle. The values may contain
// secrets.
func (c *Client) Dump(st *State) map[string][]byte {
	values := map[string][]byte{}
	for _, pair := range st.pairs {
		values[strings.TrimPrefix(pair.Key, c.keys.Base())] = pair.Value
	}
	return values
}

// Legacy names the running keepers, sentinels and proxies of 0.17, such as "keeper k1".
func (st *State) Legacy() []string {
	var names []string
	add := func(kind, uid string, protocol cluster.Protocol) {
		if !protocol.IsExtended() {
			names = append(names, kind+" "+cluster.Printable(uid))
		}
	}
	for uid, info := range st.Keepers {
		add("keeper", uid, info.Protocol)
	}
	for uid, info := range st.Sentinels {
		add("sentinel", uid, info.Protocol)
	}
	for uid, info := range st.Proxies {
		add("proxy", uid, info.Protocol)
	}
	slices.Sort(names)
	return names
}

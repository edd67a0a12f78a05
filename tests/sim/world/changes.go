package world

import (
	"encoding/json"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

// The parts of keys that identify a kind of record, for [Decode].
const (
	ClusterDataPath  = "/clusterdata"
	KeeperInfoPath   = "/keepers/info/"
	ProxyInfoPath    = "/proxies/info/"
	sentinelInfoPath = "/sentinels/info/"
	RecordPath       = "/ext/" // followed by one of the names in package store
)

// Decode returns the value of pair if its key contains path, and otherwise nil.
func Decode[T any](pair kv.Pair, path string) *T {
	if !strings.Contains(pair.Key, path) {
		return nil
	}
	var value *T
	if json.Unmarshal(pair.Value, &value) != nil {
		return nil
	}
	return value
}

// A Change is one transaction of the store, decoded. Records that it does not write are nil.
type Change struct {
	// Before and After are the cluster data. They are the same pointer unless the change writes it.
	Before, After *cluster.ClusterData
	// Invalid is the reason why the cluster data that the change writes is unusable.
	Invalid error

	Keepers   []*cluster.KeeperInfo
	Sentinels []*cluster.SentinelInfo
	Proxies   []*cluster.ProxyInfo

	Switchover *cluster.Switchover
	Resyncs    map[string]cluster.ForceResync // all that are pending, by DB
	Pause      *cluster.Pause
	Resumed    bool // the pause record was deleted
}

// watch reports each transaction at the instant that it happens, until the run ends.
func (s *Store) watch() {
	client := s.Server.Client("observer", nil)
	defer func() { _ = client.Close() }()

	for raw := range client.Watch(s.w.ctx, s.Keys.Base()) {
		change := s.decodeChange(raw)
		s.data.Store(change.After)
		s.w.observer.StoreChanged(change)
		s.w.Events.publishChange(change)
	}
}

func (s *Store) decodeChange(raw kv.Change) Change {
	ch := Change{
		Before:  s.data.Load(),
		After:   s.data.Load(),
		Resumed: slices.Contains(raw.Deletes, s.Keys.ExtKey(store.ExtPause)),
	}
	for _, pair := range raw.Puts {
		switch pair.Key {
		case s.Keys.ClusterDataKey():
			cd, err := s.Client.Raw().Usable(pair.Value)
			if ch.Invalid = err; cd != nil && err == nil {
				ch.After = cd
			}
		case s.Keys.ExtKey(store.ExtSwitchover):
			ch.Switchover = Decode[cluster.Switchover](pair, "")
		case s.Keys.ExtKey(store.ExtState):
			if state := Decode[cluster.LeaderState](pair, ""); state != nil {
				ch.Resyncs = state.ForceResync
			}
		case s.Keys.ExtKey(store.ExtPause):
			ch.Pause = Decode[cluster.Pause](pair, "")
		default:
			ch.Keepers = appendDecoded(ch.Keepers, pair, KeeperInfoPath)
			ch.Sentinels = appendDecoded(ch.Sentinels, pair, sentinelInfoPath)
			ch.Proxies = appendDecoded(ch.Proxies, pair, ProxyInfoPath)
		}
	}
	return ch
}

func appendDecoded[T any](values []*T, pair kv.Pair, path string) []*T {
	if value := Decode[T](pair, path); value != nil {
		return append(values, value)
	}
	return values
}

// observe reports a request that the store has just executed.
func (s *Store) observe(p *Process, r memory.Request) {
	isCommit := r.Kind == memory.Commit
	switch {
	case s.readsClusterData(r):
		p.mu.Lock()
		p.lastRead = p.readSent
		p.mu.Unlock()
	case isCommit && strings.HasPrefix(r.Key, s.Keys.ExtKey(store.ExtSuspicions)) && !r.Ops[0].Delete:
		s.w.observer.MasterSuspected(p)
		s.w.Events.publish(Event{Kind: MasterSuspected})
	case p.Kind != Sentinel:
	case isCommit && r.Key == s.Keys.ClusterDataKey():
		if isUpdate := len(r.Conds) > 0 && r.Conds[0].Revision != 0; isUpdate {
			s.w.observer.SentinelWrote(p)
		}
	}
}

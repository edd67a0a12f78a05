package store

import (
	"context"
	"iter"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

// A Record is a handle for reading and watching one stored value. The methods of Client whose names end with Record
// return them.
type Record[T any] struct {
	client *Client
	key    string
	decode func([]byte) (T, error)
}

// Versioned is the value of a record at one revision.
type Versioned[T any] struct {
	// Value is the zero value if the record doesn't exist or is unusable.
	Value T
	// Revision changes with every write of the record. It is 0 if the record doesn't exist.
	Revision int64
	// Unusable is why a record that exists can't be decoded or is invalid.
	Unusable error
}

// Exists reports whether the record exists, even if it is unusable.
func (v Versioned[T]) Exists() bool { return v.Revision != 0 }

// An Event is a version of a record that a watch has delivered.
type Event[T any] struct {
	Versioned[T]
	// Reset reports that the watch has begun, or was interrupted. The revision may then be lower than the previous one,
	// if the store was restored.
	Reset bool
}

// Get reads the record linearizably. An error means that the store has not answered.
func (r Record[T]) Get(ctx context.Context) (Versioned[T], error) {
	pair, err := r.client.backend.Get(ctx, r.key)
	if err != nil || pair == nil {
		return Versioned[T]{}, err
	}
	return r.versioned(*pair), nil
}

// Watch yields the current version of the record and each later one, until ctx ends. The watch starts with the call,
// and only the end of ctx releases it. A slow reader may miss versions, but never the last one.
func (r Record[T]) Watch(ctx context.Context) iter.Seq[Event[T]] {
	changes := r.client.backend.Watch(ctx, r.key)
	return func(yield func(Event[T]) bool) {
		for change := range changes {
			event := Event[T]{Reset: change.Reset}
			// The watch also covers keys that have this one as their prefix.
			if i := slices.IndexFunc(change.Puts, func(p kv.Pair) bool { return p.Key == r.key }); i >= 0 {
				event.Versioned = r.versioned(change.Puts[i])
			} else if !change.Reset && !slices.Contains(change.Deletes, r.key) {
				continue
			}

			if !yield(event) {
				return
			}
		}
	}
}

func (r Record[T]) versioned(pair kv.Pair) Versioned[T] {
	value, err := r.decode(pair.Value)
	return Versioned[T]{Value: value, Revision: pair.Revision, Unusable: err}
}

func jsonRecord[T any](c *Client, key string) Record[T] {
	return Record[T]{client: c, key: key, decode: decodeJSON[T]}
}

// DataRecord returns the cluster data. Invalid data is unusable. Values are shared and must not be modified.
func (c *Client) DataRecord() Record[*cluster.ClusterData] {
	key := c.keys.ClusterDataKey()
	return Record[*cluster.ClusterData]{client: c, key: key, decode: func(value []byte) (*cluster.ClusterData, error) {
		validated, _ := decodeCached(c.cache, key, value, decodeAndValidate) // unusable includes the error
		if validated.unusable != nil {
			return nil, validated.unusable
		}
		return validated.data, nil
	}}
}

// KeeperRecord returns the info of a keeper.
func (c *Client) KeeperRecord(uid string) Record[*cluster.KeeperInfo] {
	return jsonRecord[*cluster.KeeperInfo](c, c.keys.KeeperKey(uid))
}

// SwitchoverRecord returns the switchover in progress.
func (c *Client) SwitchoverRecord() Record[*cluster.Switchover] {
	return Record[*cluster.Switchover]{client: c, key: c.keys.ExtKey(ExtSwitchover), decode: decodeSwitchover}
}

// LeaderStateRecord returns what the leading sentinel adds to the cluster data. It may be another cluster's.
func (c *Client) LeaderStateRecord() Record[cluster.LeaderState] {
	return jsonRecord[cluster.LeaderState](c, c.keys.ExtKey(ExtState))
}

// InitRecord returns the record of the last "stolonctl init". It may be another cluster's.
func (c *Client) InitRecord() Record[*cluster.InitRecord] {
	return jsonRecord[*cluster.InitRecord](c, c.keys.ExtKey(ExtInit))
}

// SpecExtensionsRecord returns the fields of the spec that 0.17 drops. They may be another cluster's.
func (c *Client) SpecExtensionsRecord() Record[*cluster.SpecExtensions] {
	return jsonRecord[*cluster.SpecExtensions](c, c.keys.ExtKey(ExtSpecExtensions))
}

// OperationRecord returns the operation of that kind.
func (c *Client) OperationRecord(kind cluster.OperationKind) Record[cluster.Operation] {
	return jsonRecord[cluster.Operation](c, c.keys.OperationKey(kind))
}

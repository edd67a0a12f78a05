package store

import (
	"bytes"
	"slices"
	"strings"

	"stolon/internal/cluster"
)

// decodeRecord adds the value of a key below ext/ to r, unless the value is undecodable or invalid. clusterUID is that
// of the cluster data, or "" if there is none. The code that uses a record checks its further conditions, such as the
// DB that the record names.
func decodeRecord(r *cluster.Records, name string, value []byte, clusterUID string) {
	switch name {
	case ExtState:
		r.LeaderState, _ = decodeJSON[cluster.LeaderState](value)
		if r.Replayed.ClusterUID != clusterUID {
			r.Replayed = cluster.ReplayedRecord{}
		}
	case ExtInit:
		r.Init, _ = decodeJSON[*cluster.InitRecord](value)
	case ExtSpecExtensions:
		r.SpecExtensions, _ = decodeJSON[*cluster.SpecExtensions](value)
	case ExtSwitchover:
		r.Switchover, _ = decodeSwitchover(value)
	case ExtPause:
		if p, _ := decodeJSON[*cluster.Pause](value); p != nil && p.ClusterUID == clusterUID {
			r.Pause = p
		}
	case ExtScheduled:
		if s, _ := decodeJSON[*cluster.ScheduledSwitchover](value); s != nil && s.ClusterUID == clusterUID {
			r.Scheduled = s
		}
	default:
		dir, id, _ := strings.Cut(name, "/")
		decodeRecordOf(r, dir+"/", id, value)
	}
}

// decodeRecordOf is decodeRecord for the records that have one key for each process or kind of operation.
func decodeRecordOf(r *cluster.Records, dir, id string, value []byte) {
	switch dir {
	case ExtWithdrawn:
		r.Withdrawn = append(r.Withdrawn, id)
	case ExtSuspicions:
		if s, _ := decodeJSON[cluster.Suspicion](value); s.Count > 0 {
			r.Suspicions = with(r.Suspicions, id, s)
		}
	case ExtBlocked:
		if why, _ := decodeJSON[string](value); why != "" {
			r.Blocked = with(r.Blocked, id, why)
		}
	case ExtDuplicates:
		if d, _ := decodeJSON[cluster.DuplicateKeeper](value); d.Refused != "" {
			r.Duplicates = with(r.Duplicates, id, d)
		}
	case ExtOperations:
		// The key determines the kind, because a keeper may write the key of a switchover, but no other.
		op, _ := decodeJSON[cluster.Operation](value)
		if op.ID != "" && string(op.Kind) == id && slices.Contains(cluster.OperationKinds(), op.Kind) {
			r.Operations = with(r.Operations, op.Kind, op)
		}
	}
}

func decodeSwitchover(value []byte) (*cluster.Switchover, error) {
	s, err := decodeJSON[*cluster.Switchover](value)
	if s == nil || s.ID == "" {
		return nil, err
	}
	return s, nil
}

// with sets an entry of a map, which may be nil, and returns the map.
func with[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	if m == nil {
		m = map[K]V{}
	}
	m[key] = value
	return m
}

// encodeRecords returns the JSON of the records that the leading sentinel may write or delete, by name below ext/.
func encodeRecords(r cluster.Records) map[string][]byte {
	values := map[string][]byte{ExtState: Encode(r.LeaderState)}
	if r.SpecExtensions != nil {
		values[ExtSpecExtensions] = Encode(r.SpecExtensions)
	}
	if r.Switchover != nil {
		values[ExtSwitchover] = Encode(r.Switchover)
	}
	if r.Pause != nil {
		values[ExtPause] = Encode(r.Pause)
	}
	if r.Scheduled != nil {
		values[ExtScheduled] = Encode(r.Scheduled)
	}
	for kind, op := range r.Operations {
		values[ExtOperations+string(kind)] = Encode(op)
	}
	return values
}

// changedRecords returns the writes that turn before into after: the JSON of each changed record by its name below
// ext/, or nil if it is deleted.
func changedRecords(before, after cluster.Records) map[string][]byte {
	old, next := encodeRecords(before), encodeRecords(after)
	changed := map[string][]byte{}
	for name, value := range next {
		if !bytes.Equal(value, old[name]) {
			changed[name] = value
		}
	}
	for name := range old {
		if next[name] == nil {
			changed[name] = nil
		}
	}
	return changed
}

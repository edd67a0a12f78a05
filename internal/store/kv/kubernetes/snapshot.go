package kubernetes

import (
	"bytes"
	"maps"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/mono"
	"stolon/internal/store/kv"
)

// A snapshot is one version of the ConfigMap, decoded, together with the infos that processes
// of 0.17 have published. It is immutable.
type snapshot struct {
	object *object
	// epoch increases when the history of the ConfigMap is discontinued: it was deleted,
	// replaced or restored. Revisions of different epochs are not comparable.
	epoch    int
	revision int64 // the highest of any key in this epoch, at least 1

	entries  map[string]entry // by name
	podInfos map[string]entry // by name
	leases   map[string]observation
	lock     lockRecord
	lockSeen observation
}

// An entry is a key with its revision.
//
// The revision of a put is its stamp plus one. That is above the revisions of all earlier puts,
// and not above the resourceVersion that the put created. 0.17 and kubectl write no stamps: the
// revision of their changes is the resourceVersion at which this process first saw them. So
// revisions are comparable only within one process.
type entry struct {
	record
	revision    int64
	text, stamp string // the fields in the ConfigMap
}

// An observation is a text, and since when this process has known it, by its own clock.
type observation struct {
	text  string
	since mono.Time
}

func (o observation) next(text string, now mono.Time) observation {
	if o.since != 0 && o.text == text {
		return o
	}
	return observation{text: text, since: now}
}

func (s *snapshot) exists() bool { return s.object.Metadata.UID != "" }

// next returns the snapshot of o, a later version of the ConfigMap in the same epoch. The lock
// appears as the key lockName.
func (s *snapshot) next(o *object, lockName string, now mono.Time) *snapshot {
	n := &snapshot{
		object:   o,
		epoch:    s.epoch,
		revision: s.revision,
		entries:  map[string]entry{},
		podInfos: s.podInfos,
		leases:   map[string]observation{},
		lock:     decodeLock(o.Metadata.Annotations[lockAnnotation]),
		lockSeen: s.lockSeen.next(o.Metadata.Annotations[lockAnnotation], now),
	}

	for field := range o.Data {
		if id, ok := strings.CutPrefix(field, leasePrefix); ok && id != "" { // "" would own all other keys
			n.leases[id] = s.leases[id].next(o.Data[field], now)
		}
		escaped, isRecord := strings.CutPrefix(field, recordPrefix)
		if !isRecord {
			continue
		}
		if name, ok := unescape(escaped); ok && name != clusterDataName {
			n.entries[name] = s.nextEntry(o, name)
		}
	}
	if _, ok := o.Metadata.Annotations[clusterDataAnnotation]; ok {
		n.entries[clusterDataName] = s.nextEntry(o, clusterDataName)
	}
	if n.lock.Holder != "" {
		e := s.entries[lockName]
		if string(e.value) != n.lock.Holder || e.lease != n.lock.Session {
			e = entry{value: []byte(n.lock.Holder), lease: n.lock.Session, revision: o.version()}
		}
		n.entries[lockName] = e
	}

	for _, e := range n.entries {
		n.revision = max(n.revision, e.revision)
		if _, known := n.leases[e.lease]; e.lease != "" && !known {
			// The lease was removed by hand. Its keys still have to expire.
			n.leases[e.lease] = s.leases[e.lease].next("", now)
		}
	}
	return n
}

// nextEntry returns the entry that name has in o.
func (s *snapshot) nextEntry(o *object, name string) entry {
	e := entry{text: o.Data[recordPrefix+escape(name)], stamp: o.Data[stampPrefix+escape(name)]}
	annotation := o.Metadata.Annotations[clusterDataAnnotation]
	previous, existed := s.entries[name]
	sameValue := name != clusterDataName || string(previous.value) == annotation
	sameRecord := previous.text == e.text && previous.stamp == e.stamp
	if existed && sameRecord && sameValue {
		return previous
	}

	e.record = decodeRecord(e.text)
	stamp, err := strconv.ParseInt(e.stamp, 10, 64)
	// A ConfigMap that was copied from another Kubernetes cluster may have stamps of the future.
	stamped := err == nil && s.object.version() <= stamp && stamp < o.version()
	if name == clusterDataName {
		e.value = []byte(annotation)
		stamped = stamped && e.digest == digestOf(e.value)
	}

	e.revision = o.version()
	if stamped {
		e.revision = stamp + 1
	}
	return e
}

// overwrittenBy reports whether o, although a later version, has older content, as after
// "kubectl apply" of a backup: it has a stamp that no patch after s can have written.
func (s *snapshot) overwrittenBy(o *object) bool {
	for field, text := range o.Data {
		if !strings.HasPrefix(field, stampPrefix) || text == s.object.Data[field] {
			continue
		}
		if stamp, err := strconv.ParseInt(text, 10, 64); err == nil && stamp < s.object.version() {
			return true
		}
	}
	return false
}

// withPodInfos returns s with other infos of 0.17, given by name. The versions of pods can't be
// compared with the ConfigMap's, so a changed info gets the current revision of the snapshot.
func (s *snapshot) withPodInfos(infos map[string][]byte) *snapshot {
	n := *s
	n.podInfos = map[string]entry{}
	for name, value := range infos {
		e := s.podInfos[name]
		if !bytes.Equal(e.value, value) {
			e = entry{value: value, revision: s.revision}
		}
		n.podInfos[name] = e
	}
	return &n
}

// lookup returns the entry of a name. If a keeper of 0.17 was replaced by a keeper of this version, or the reverse,
// both may have an info for a while. The info that changed last counts.
func (s *snapshot) lookup(name string) (entry, bool) {
	e, ok := s.entries[name]
	if info, inPod := s.podInfos[name]; inPod && info.revision >= e.revision {
		return info, true
	}
	return e, ok
}

// keysBelow returns the keys that begin with prefix, sorted. root is the prefix of all keys.
func (s *snapshot) keysBelow(root, prefix string) []kv.Pair {
	names := slices.AppendSeq(slices.Collect(maps.Keys(s.entries)), maps.Keys(s.podInfos))
	slices.Sort(names)
	var kvs []kv.Pair
	for _, name := range slices.Compact(names) {
		if e, _ := s.lookup(name); strings.HasPrefix(root+name, prefix) {
			kvs = append(kvs, e.pair(root+name))
		}
	}
	return kvs
}

func (e entry) pair(key string) kv.Pair {
	return kv.Pair{Key: key, Value: e.value, Revision: e.revision, Leased: e.lease != ""}
}

// hasLease reports whether the lease has been granted and has not ended.
func (s *snapshot) hasLease(id string) bool {
	_, ok := s.object.Data[leasePrefix+id]
	return ok
}

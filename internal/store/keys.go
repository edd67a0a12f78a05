package store

import (
	"path"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

// Names of the keys below ext/. A name that ends with a slash is followed by a UID. doc/internals/store.md
// describes them. They are exported for tests only.
const (
	ExtState          = "state"
	ExtInit           = "init"
	ExtSpecExtensions = "spec"
	ExtWithdrawn      = "withdrawn/"
	ExtDuplicates     = "duplicates/"
	ExtBlocked        = "blocked/"
	ExtSuspicions     = "suspicions/"
	ExtTimelines      = "timelines/"
	ExtHistory        = "history"
	ExtPause          = "requests/pause"
	ExtOperations     = "requests/"
	ExtAuthorization  = "requests/authorization"
	ExtSwitchover     = "switchover/state"
	ExtScheduled      = "switchover/scheduled"
)

// Names of 0.17's keys, and of the directory that it never reads, below a cluster's base.
const (
	clusterDataName = "clusterdata"
	keepersDir      = "keepers/info/"
	sentinelsDir    = "sentinels/info/"
	proxiesDir      = "proxies/info/"
	electionName    = "sentinel-leader"
	extDir          = "ext/"
)

// layout computes the keys of one cluster.
type layout struct {
	base string // ends with a slash
}

// newLayout cleans the slashes of prefix. It keeps a leading one, because etcd distinguishes such keys.
func newLayout(prefix, clusterName string) layout {
	return layout{base: path.Join(prefix, clusterName) + "/"}
}

// Base returns the prefix of all keys of the cluster.
func (l layout) Base() string { return l.base }

// ClusterDataKey returns the key of the cluster data.
func (l layout) ClusterDataKey() string { return l.base + clusterDataName }

// KeeperKey returns the key of a keeper's info.
func (l layout) KeeperKey(uid string) string { return l.base + keepersDir + uid }

// SentinelKey returns the key of a sentinel's info.
func (l layout) SentinelKey(uid string) string { return l.base + sentinelsDir + uid }

// ProxyKey returns the key of a proxy's info.
func (l layout) ProxyKey(uid string) string { return l.base + proxiesDir + uid }

// ElectionKey returns the prefix of the sentinels' leader election.
func (l layout) ElectionKey() string { return l.base + electionName }

// ExtKey returns the key of a record that 0.17 doesn't have.
func (l layout) ExtKey(name string) string { return l.base + extDir + name }

// OperationKey returns the key of the operation of that kind. Operations share their prefix with the pause, so that a
// keeper gets all of them with one read.
func (l layout) OperationKey(kind cluster.OperationKind) string {
	return l.ExtKey(ExtOperations + string(kind))
}

// dataUnchanged returns the condition that the cluster data has the revision; 0 means that it doesn't exist.
func (l layout) dataUnchanged(revision int64) kv.Condition {
	return kv.Condition{Key: l.ClusterDataKey(), Revision: revision}
}

// put returns the write of a record below ext/.
func (l layout) put(name string, value any) kv.Op {
	return kv.Op{Key: l.ExtKey(name), Value: Encode(value)}
}

// delete returns the deletion of a record below ext/.
func (l layout) delete(name string) kv.Op { return kv.Op{Key: l.ExtKey(name), Delete: true} }

// Raw is the backend of a Client, with the cluster's keys.
type Raw struct {
	kv.Backend
	layout
	client *Client
}

// Raw gives tests access to keys and values. Programs must not call it.
func (c *Client) Raw() Raw { return Raw{Backend: c.backend, layout: c.keys, client: c} }

// Decode returns the State of a snapshot of the cluster's keys.
func (r Raw) Decode(snapshot kv.Snapshot) *State { return r.client.decode(snapshot) }

// Usable decodes a value of the cluster data as Client.DataRecord does.
func (r Raw) Usable(value []byte) (*cluster.ClusterData, error) {
	return r.client.DataRecord().decode(value)
}

package kubernetes

import (
	"slices"
	"strings"

	"stolon/internal/store/kv"
)

// An operation is one step of a JSON Patch (RFC 6902).
type operation struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	From  string `json:"from,omitempty"`
	Value any    `json:"value"`
}

const (
	dataPath        = "/data"
	annotationsPath = "/metadata/annotations"
)

// A patch is a JSON Patch of one object. Its tests require that fields still have the values
// that they have in base. The API server applies all of a patch, or nothing.
type patch struct {
	base          *object
	tests, writes []operation
}

func pointer(parent, field string) string {
	return parent + "/" + strings.NewReplacer("~", "~0", "/", "~1").Replace(field)
}

// fields returns the map of base at parent, which is dataPath or annotationsPath.
func (p *patch) fields(parent string) map[string]string {
	if parent == annotationsPath {
		return p.base.Metadata.Annotations
	}
	return p.base.Data
}

// require adds the test that a field is unchanged. For the API
// server an absent field equals null; RFC 6902 has no test for absence.
func (p *patch) require(parent, field string) {
	test := operation{Op: "test", Path: pointer(parent, field)}
	if value, ok := p.fields(parent)[field]; ok {
		test.Value = value
	}
	p.tests = append(p.tests, test)
}

func (p *patch) set(parent, field, value string) {
	p.writes = append(p.writes, operation{Op: "add", Path: pointer(parent, field), Value: value})
}

// unset removes a field if it exists.
func (p *patch) unset(parent, field string) {
	p.set(parent, field, "")
	p.writes = append(p.writes, operation{Op: "remove", Path: pointer(parent, field)})
}

// stamp sets a field of the data to the resourceVersion to which the patch is applied.
func (p *patch) stamp(field string) {
	path := pointer(dataPath, field)
	p.writes = append(p.writes, operation{Op: "copy", From: "/metadata/resourceVersion", Path: path})
}

// operations returns the JSON Patch. It applies only to the object that base is a version of.
func (p *patch) operations() []operation {
	ops := []operation{{Op: "test", Path: "/metadata/uid", Value: p.base.Metadata.UID}}
	steps := slices.Concat(p.tests, p.writes)
	// The API server omits empty maps, and a path can't lead through a missing one.
	for _, parent := range []string{dataPath, annotationsPath} {
		used := slices.ContainsFunc(steps, func(step operation) bool { return strings.HasPrefix(step.Path, parent) })
		if used && len(p.fields(parent)) == 0 {
			ops = append(ops, operation{Op: "test", Path: parent})
			ops = append(ops, operation{Op: "add", Path: parent, Value: struct{}{}})
		}
	}
	return append(ops, steps...)
}

// A txn is a patch of the ConfigMap in terms of keys, leases and the lock.
type txn struct {
	patch
	*snapshot
	lockName string
}

// requireKey adds the tests that the key is as in the snapshot. They compare the value too,
// because other writers leave the stamp as it is.
func (t *txn) requireKey(name string) {
	switch name {
	case t.lockName:
		t.require(annotationsPath, lockAnnotation)
	case clusterDataName:
		t.require(annotationsPath, clusterDataAnnotation)
		t.require(dataPath, stampPrefix+escape(name))
	default:
		t.require(dataPath, recordPrefix+escape(name))
		t.require(dataPath, stampPrefix+escape(name))
	}
}

func (t *txn) putKey(name string, r record) {
	if name == clusterDataName {
		t.set(annotationsPath, clusterDataAnnotation, string(r.value))
		r = record{lease: r.lease, digest: digestOf(r.value)}
	}
	t.set(dataPath, recordPrefix+escape(name), r.encode())
	t.stamp(stampPrefix + escape(name))
}

func (t *txn) deleteKey(name string) {
	if name == t.lockName {
		t.releaseLock()
		return
	}
	if name == clusterDataName {
		t.unset(annotationsPath, clusterDataAnnotation)
	}
	t.unset(dataPath, recordPrefix+escape(name))
	t.unset(dataPath, stampPrefix+escape(name))
}

// renewLease restamps a lease, or reports kv.ErrLeaseLost.
func (t *txn) renewLease(id string) error {
	if !t.hasLease(id) {
		return kv.ErrLeaseLost
	}
	t.require(dataPath, leasePrefix+id)
	t.stamp(leasePrefix + id)
	return nil
}

// endLease removes a lease with its keys. The lease can't have got another key since the
// snapshot, because every put restamps it.
func (t *txn) endLease(id string) {
	if _, ok := t.leases[id]; !ok {
		return
	}
	t.require(dataPath, leasePrefix+id)
	t.unset(dataPath, leasePrefix+id)
	for name, e := range t.entries {
		if e.lease == id {
			t.requireKey(name)
			t.deleteKey(name)
		}
	}
}

// replaceLock writes the lock record if it is still that of the snapshot.
func (t *txn) replaceLock(r lockRecord) {
	t.require(annotationsPath, lockAnnotation)
	t.set(annotationsPath, lockAnnotation, string(mustMarshal(r)))
}

// releaseLock empties the holder, so that a candidate of either version takes the lock at once.
func (t *txn) releaseLock() {
	if t.lock.Holder == "" {
		return
	}
	free := t.lock
	free.Holder = ""
	free.Session = ""
	t.replaceLock(free)
}

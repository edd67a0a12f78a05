package kubernetes

import (
	"strconv"
	"testing"

	"stolon/internal/mono"
)

func configMap(uid string, version int) *object {
	var o object
	if uid != "" {
		o.Metadata.UID = uid
		o.Metadata.ResourceVersion = strconv.Itoa(version)
	}
	return &o
}

func TestCacheOrdersAnswersAndEvents(t *testing.T) {
	absent := configMap("", 0)
	tests := []struct {
		name string
		// The cache has version 10 of object "a" when the read is sent. meanwhile is the answer
		// to another read, which arrives first; nil for none.
		meanwhile, answer *object
		version           int64 // that the read returns; -1 if it must be repeated
		reset             bool
	}{
		{"unchanged", nil, configMap("a", 10), 10, false},
		{"newer", nil, configMap("a", 11), 11, false},
		{"overtaken", configMap("a", 12), configMap("a", 11), 12, false},
		{"restored", nil, configMap("a", 9), 9, true},
		{"restored, with a late answer from before", configMap("a", 12), configMap("a", 9), 9, true},
		{"from before a restore", configMap("a", 5), configMap("a", 11), -1, true},
		{"deleted", nil, absent, 0, true},
		{"from before a deletion", absent, configMap("a", 11), -1, true},
		{"replaced", nil, configMap("b", 20), 20, true},
		{"deleted at an unknown time", configMap("a", 12), absent, -1, false},
	}
	for _, tt := range tests {
		c := newCache("lock", func() mono.Time { return 1 })
		before := c.confirm(configMap("a", 10), c.current)
		if tt.meanwhile != nil {
			c.confirm(tt.meanwhile, before)
		}
		version := int64(-1)
		if s := c.confirm(tt.answer, before); s != nil {
			version = s.object.version()
		}
		if reset := c.current.epoch != before.epoch; version != tt.version || reset != tt.reset {
			t.Errorf("%s: got version %d and reset %t, want %d and %t", tt.name, version, reset, tt.version, tt.reset)
		}
	}
}

// A process that was suspended during a restore can still have such a version in a socket buffer.
func TestCacheIgnoresALateVersionFromBeforeARestore(t *testing.T) {
	c := newCache("lock", func() mono.Time { return 1 })
	before := c.confirm(configMap("a", 10), c.current)
	restored := c.confirm(configMap("a", 5), before)

	if c.advance(configMap("a", 11), before) || c.current != restored {
		t.Errorf("got version %d after an answer from before the restore, want 5", c.current.object.version())
	}
	if !c.advance(configMap("a", 6), restored) || c.current.object.version() != 6 {
		t.Errorf("got version %d after an answer from after the restore, want 6", c.current.object.version())
	}
}

func TestLeaseWithoutIDOwnsNoKeys(t *testing.T) {
	o := configMap("a", 10)
	o.Metadata.Annotations = map[string]string{clusterDataAnnotation: "{}"}
	o.Data = map[string]string{leasePrefix: "1"} // as after an edit by hand
	s := emptySnapshot(0).next(o, "lock", 1)

	expiry := &txn{base: o, snapshot: s, lockName: "lock"}
	for id := range s.leases {
		expiry.endLease(id)
	}
	if len(expiry.writes) > 0 {
		t.Errorf("the expiry of all leases writes %+v, want nothing", expiry.writes)
	}
}

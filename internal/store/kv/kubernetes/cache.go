package kubernetes

import (
	"maps"
	"sync"
	"time"

	"stolon/internal/mono"
)

// A cache holds the newest snapshot that this process knows. Answers and watch events arrive
// in any order; within an epoch the cache only moves forward.
type cache struct {
	lockName string
	clock    mono.Clock

	mu      sync.Mutex
	current *snapshot
	changed chan struct{} // closed when current is replaced
	// unreachable is set while reads fail, and reachableSince is when they last stopped failing.
	unreachable    bool
	reachableSince mono.Time
}

func newCache(lockName string, clock mono.Clock) *cache {
	return &cache{lockName: lockName, clock: clock, current: emptySnapshot(0), changed: make(chan struct{})}
}

func emptySnapshot(epoch int) *snapshot {
	return &snapshot{object: &object{}, epoch: epoch, revision: 1}
}

// latest returns the current snapshot, and a channel that is closed when there is another.
func (c *cache) latest() (*snapshot, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current, c.changed
}

// advance applies a version of the ConfigMap that may be outdated. before is the snapshot that was current when the
// request was sent. advance reports false if o is another object than the cached one, or may be of an earlier epoch,
// because only a read can show which of the two objects is current.
func (c *cache) advance(o *object, before *snapshot) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current.epoch != before.epoch || o.Metadata.UID != c.current.object.Metadata.UID {
		return false
	}
	if o.version() > c.current.object.version() {
		c.moveTo(o)
	}
	return true
}

// confirm applies the answer to a linearizable read; before was the current snapshot when the
// read was sent. It returns a snapshot that is at least as new as the answer, or nil if the
// answer can't be ordered with what has arrived meanwhile. Then the caller reads again.
func (c *cache) confirm(o *object, before *snapshot) *snapshot {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unreachable {
		c.unreachable = false
		c.reachableSince = c.clock()
	}

	cached := c.current.object
	sameObject := o.Metadata.UID == cached.Metadata.UID
	sameContent := maps.Equal(o.Data, cached.Data) && maps.Equal(o.Metadata.Annotations, cached.Metadata.Annotations)
	switch {
	case c.current.epoch != before.epoch:
		return nil
	case sameObject && o.version() > cached.version():
		c.moveTo(o)
	case sameObject && o.version() == cached.version() && sameContent:
	case sameObject && o.version() < cached.version() && o.version() >= before.object.version():
		// A later version has overtaken the answer.
	case cached != before.object && !sameObject:
		return nil
	case !c.current.exists():
		c.moveTo(o)
	default:
		c.restart(o) // the ConfigMap was deleted or replaced, or the API server's etcd restored
	}
	return c.current
}

func (c *cache) moveTo(o *object) {
	if c.current.overwrittenBy(o) {
		c.restart(o)
		return
	}
	c.set(c.current.next(o, c.lockName, c.clock()))
}

// restart begins another epoch with o.
func (c *cache) restart(o *object) {
	infos := map[string][]byte{}
	for name, e := range c.current.podInfos {
		infos[name] = e.value
	}
	c.set(emptySnapshot(c.current.epoch+1).next(o, c.lockName, c.clock()).withPodInfos(infos))
}

func (c *cache) set(s *snapshot) {
	c.current = s
	close(c.changed)
	c.changed = make(chan struct{})
}

// setPodInfos replaces the infos of 0.17.
func (c *cache) setPodInfos(infos map[string][]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(infos)+len(c.current.podInfos) > 0 {
		c.set(c.current.withPodInfos(infos))
	}
}

// readFailed records that the API server did not answer a read.
func (c *cache) readFailed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unreachable = true
}

// remaining returns how much longer o must stay unchanged until it has been unchanged for ttl by any clock (protocol.md
// C2). The count restarts after an outage, during which no holder could renew anything.
func (c *cache) remaining(o observation, ttl time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	margin := max(500*time.Millisecond, ttl/20)
	return c.clock.Until(max(o.since, c.reachableSince).Add(ttl + margin))
}

package pgtest

import "maps"

// HangPostmaster stops the postmaster alone until the returned function is called:
// the processes that it has started go on, and it starts no others,
// passes on no signal and ends nothing.
func (i *Instance) HangPostmaster() (release func()) {
	i.w.mu.Lock()
	defer i.w.mu.Unlock()
	if i.hung != nil || i.pm == nil {
		return func() {}
	}
	c, pm := make(chan struct{}), i.pm
	i.hung = c
	end := func() {
		i.w.mu.Lock()
		defer i.w.mu.Unlock()
		if i.hung == c {
			i.hung = nil
			close(c)
		}
	}
	i.w.wg.Go(func() {
		select {
		case <-pm.exited: // killed
		case <-c:
		}
		end()
	})
	return end
}

// HangDisk lets no write to the data directory return until the returned function is called.
func (i *Instance) HangDisk() (release func()) {
	i.w.mu.Lock()
	defer i.w.mu.Unlock()
	if i.stalled != nil {
		return func() {}
	}
	c := make(chan struct{})
	i.stalled = c
	return func() {
		i.w.mu.Lock()
		defer i.w.mu.Unlock()
		i.stalled = nil
		close(c)
	}
}

// stores waits until what is written gets stored; false when until is closed first.
func (i *Instance) stores(until <-chan struct{}) bool { return i.awaitEnd(&i.stalled, until) }

// answers waits until the instance's postmaster runs; false when until is
// closed first.
func (i *Instance) answers(until <-chan struct{}) bool { return i.awaitEnd(&i.hung, until) }

// awaitEnd waits for the end of a fault; false when until is closed first.
func (i *Instance) awaitEnd(fault *chan struct{}, until <-chan struct{}) bool {
	i.w.mu.Lock()
	lasts := *fault
	i.w.mu.Unlock()
	if lasts == nil {
		return true
	}
	select {
	case <-lasts:
		return true
	case <-until:
	case <-i.w.ended:
	}
	return false
}

// Snapshot returns a function that makes the data directory again what it is
// now. No postmaster may run then.
func (i *Instance) Snapshot() (restore func()) {
	i.w.mu.Lock()
	defer i.w.mu.Unlock()
	if i.data == nil || !i.data.complete {
		return func() {}
	}
	d := *i.data
	d.wal = d.wal[:d.flushed:d.flushed]
	d.slots, d.initParams = maps.Clone(d.slots), maps.Clone(d.initParams)
	return func() {
		i.w.mu.Lock()
		defer i.w.mu.Unlock()
		again := d
		again.slots = maps.Clone(d.slots)
		i.data = &again
	}
}

package kv

import "sync"

// An Interrupter ends a backend's long-running requests when another request has found the connection dead. The zero
// value is ready for use.
type Interrupter struct {
	mu      sync.Mutex
	cancels map[*func()]struct{}
}

// Register arranges for cancel to be called by the next Interrupt, unless unregister is called first. cancel must not
// block or use the Interrupter.
func (i *Interrupter) Register(cancel func()) (unregister func()) {
	i.mu.Lock()
	defer i.mu.Unlock()

	if i.cancels == nil {
		i.cancels = map[*func()]struct{}{}
	}
	i.cancels[&cancel] = struct{}{}
	return func() {
		i.mu.Lock()
		defer i.mu.Unlock()
		delete(i.cancels, &cancel)
	}
}

// Interrupt calls and unregisters all registered functions.
func (i *Interrupter) Interrupt() {
	i.mu.Lock()
	defer i.mu.Unlock()

	for cancel := range i.cancels {
		(*cancel)()
	}
	clear(i.cancels)
}

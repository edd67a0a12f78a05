package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/tests/harness"
)

// The phases of a failover, each ending with a change in the store:
//
//	suspect  somebody says that the master refuses
//	confirm  the route is cut
//	elect    another master is elected, after the proxies have cut
//	promote  it serves as a primary, and the route is written
//	route    a client has committed a row
var parts = []string{"suspect", "confirm", "elect", "promote", "route"}

// A sample is the state of the store from a given time on.
type sample struct {
	at       time.Time
	suspects map[string]bool // dbs
	elected  string
	routed   string
}

// A history is a sequence of samples.
type history struct {
	mu      sync.Mutex
	moments []sample
}

// record watches the store until the test ends.
func record(t *harness.Script, c *harness.Cluster) *history {
	h := &history{}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	changes := c.Store.Raw().Watch(ctx, c.Store.Raw().Base())
	go func() {
		defer close(done)
		var m kv.Mirror
		for ch := range changes {
			m.Apply(ch)
			h.add(c.Store.Raw().Decode(m.Snapshot()))
		}
	}()
	t.Cleanup(func() { cancel(); <-done })
	return h
}

func (h *history) add(st *store.State) {
	if st.Data == nil || st.Data.Cluster == nil {
		return
	}
	m := sample{
		at:       time.Now(),
		suspects: map[string]bool{},
		elected:  st.Data.Cluster.Status.Master,
		routed:   st.Data.Proxy.Spec.MasterDBUID,
	}
	for _, s := range st.Suspicions {
		m.suspects[s.DB] = true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.moments = append(h.moments, m)
}

// phases returns the duration of each phase after the fault. A phase that did not occur is negative,
// and counts towards the next one.
func (h *history) phases(fault time.Time, master string, w *harness.Writer) []time.Duration {
	ends := make([]time.Time, len(parts))
	h.mu.Lock()
	for _, m := range h.moments {
		if m.at.Before(fault) {
			continue
		}
		for i, is := range []bool{
			m.suspects[master] && ends[1].IsZero(),
			m.routed != master,
			m.elected != master,
			m.routed != master && m.routed != "" && m.elected == m.routed,
		} {
			if is && ends[i].IsZero() {
				ends[i] = m.at
			}
		}
	}
	h.mu.Unlock()
	if !ends[3].IsZero() {
		ends[4] = w.FirstSince(ends[3])
	}
	out, last := make([]time.Duration, len(parts)), fault
	for i, at := range ends {
		if at.IsZero() {
			out[i] = -1
			continue
		}
		out[i], last = at.Sub(last), at
	}
	return out
}

// medians returns the median of each phase, over the runs in which it occurred.
func medians(all [][]time.Duration) []time.Duration {
	out := make([]time.Duration, len(parts))
	for i := range parts {
		var of []time.Duration
		for _, p := range all {
			if p[i] >= 0 {
				of = append(of, p[i])
			}
		}
		slices.Sort(of)
		out[i] = -1
		if len(of) > 0 {
			out[i] = harness.Median(of)
		}
	}
	return out
}

func formatPhases(phases []time.Duration) string {
	var out []string
	for i, d := range phases {
		if d >= 0 {
			out = append(out, fmt.Sprintf("%s %s", parts[i], d.Round(time.Millisecond)))
		}
	}
	return cmp.Or(strings.Join(out, ", "), "no change of master")
}

package leasemodel

import (
	"slices"
	"strings"
)

// node is a state and the path that leads to it.
type node struct {
	state  state
	step   step
	parent *node
}

// trace returns the steps that lead to n, one per line.
func (n *node) trace() string {
	if n.parent == nil {
		return ""
	}
	name := keeperNames[n.step.keeper : n.step.keeper+1]
	return n.parent.trace() + "\t" + strings.ReplaceAll(n.step.text, "@", name) + "\n"
}

// result is the outcome of a search.
type result struct {
	states    int
	violation *node // nil if the invariant holds

	// These show that the model isn't safe merely because nothing happens.
	renewedByGrants bool // the proxy had a lease that the sentinel didn't wait for
	failedOver      bool // the proxy forwarded to another master than the first
}

// search explores every reachable state, until it finds one that violates the invariant.
func (c config) search() result {
	var initial state
	for k := range keeperCount {
		initial.keepers[k] = keeper{primary: k == 0, joined: c.dbs.has(k)}
	}

	var r result
	c.explore(history{{routed: true, dbs: c.dbs}}, []*node{{state: initial}}, &r)
	return r
}

// explore visits the states that are reachable from start under the history h, and then those under
// each history with one more write.
func (c config) explore(h history, start []*node, r *result) {
	reached := c.reachable(h, start, r)
	r.states += len(reached)
	if len(reached) == 0 || len(h) > c.writes {
		return
	}

	for _, w := range c.possibleWrites(h) {
		if r.violation != nil {
			return
		}

		var after []*node
		for _, n := range reached {
			if s := n.state; w.apply(&s) {
				after = append(after, &node{s, w.step, n})
			}
		}
		c.explore(append(slices.Clone(h), w.data), after, r)
	}
}

// reachable searches breadth first, without writes of the cluster data. Waits only forbid steps, so
// it skips a state that differs from a visited one only by longer waits.
func (c config) reachable(h history, start []*node, r *result) []*node {
	seen := make(map[processes][]waits, 2*len(start))
	isNew := func(s state) bool {
		visited := seen[s.processes]
		if slices.ContainsFunc(visited, func(w waits) bool { return w.atMost(s.waits) }) {
			return false
		}
		seen[s.processes] = append(visited, s.waits)
		return true
	}

	queue := slices.DeleteFunc(start, func(n *node) bool { return !isNew(n.state) })
	for i := 0; i < len(queue); i++ {
		current := queue[i]
		s := current.state
		if !s.safe(h) {
			r.violation = current
			return nil
		}

		if s.proxy.lease > 0 {
			r.renewedByGrants = r.renewedByGrants || s.waits.sentinel == 0
			r.failedOver = r.failedOver || h[s.proxy.view].master != 0
		}

		c.successors(h, s, func(next state, by step) {
			if isNew(next) {
				queue = append(queue, &node{next, by, current})
			}
		})
	}
	return queue
}

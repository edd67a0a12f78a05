package store

import (
	"context"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

// Member is the status of one server of the store.
type Member = kv.Member

// Members returns the status of each server of the store, or nil if the backend can't report it. A server that doesn't
// answer is no error.
func (c *Client) Members(ctx context.Context) ([]Member, error) { return c.members(ctx, true) }

// MemberStates is like Members, but leaves out the alarms, so that it writes nothing.
func (c *Client) MemberStates(ctx context.Context) ([]Member, error) { return c.members(ctx, false) }

func (c *Client) members(ctx context.Context, withAlarms bool) ([]Member, error) {
	lister, ok := c.backend.(kv.MemberLister)
	if !ok {
		return nil, nil
	}
	members, err := lister.Members(ctx, withAlarms)
	doubtFailureOfMajority(members)
	return members, err
}

// doubtFailureOfMajority turns the members' errors into Member.Unknown if no majority would be left. The store has just
// returned the list, so a majority works. This process then can't reach the members at their own addresses, as behind a
// load balancer, which says nothing about their health.
func doubtFailureOfMajority(members []Member) {
	voters, failed := 0, 0
	for _, m := range members {
		if m.Learner {
			continue
		}
		voters++
		if m.Error != "" {
			failed++
		}
	}
	if 2*failed < voters {
		return
	}

	for i := range members {
		if m := &members[i]; m.Error != "" {
			m.Unknown = m.Error
			m.Error = ""
		}
	}
}

// MeasureWrite returns the latency of a write that leaves nothing behind.
func (c *Client) MeasureWrite(ctx context.Context) (time.Duration, error) {
	start := time.Now()
	lease, err := c.backend.Grant(ctx, cluster.MinInfoTTL)
	if err != nil {
		return 0, err
	}
	latency := time.Since(start)

	_ = lease.Revoke(ctx) // otherwise it expires
	return latency, nil
}

// RecordEvent publishes an event in the background if the backend's platform has events, as Kubernetes does. reason is
// one word in UpperCamelCase.
func (c *Client) RecordEvent(reason, message string) {
	if recorder, ok := c.backend.(kv.EventRecorder); ok {
		recorder.RecordEvent(reason, message)
	}
}

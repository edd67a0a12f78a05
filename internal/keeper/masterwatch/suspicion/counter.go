package suspicion

import (
	"cmp"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// A CallKind is an operation on the keeper's own suspicion.
type CallKind int

// The operations, each with the method of Counter that records its success. Counter.Failed records any failure.
const (
	NoCall   CallKind = iota
	Advance           // Advanced
	Read              // Stored
	Withdraw          // Withdrawn
)

// A Call is a request to the store.
type Call struct {
	Kind CallKind
	// Count is the count to write, and Previous the revision that the record must have; 0 for any.
	Count    int
	Previous int64
}

// A Counter counts a keeper's suspicions up to cluster.ConfirmedCount (protocol.md D2). It makes one Call at a
// time. The zero value is ready for use.
type Counter struct {
	loss Loss // the Loss that the last Call was about
	call Call // the Call in progress
	// stored reports that the store may have a record of this keeper.
	stored  bool
	retryAt mono.Time

	progress
}

// progress is the part of a Counter that belongs to one Loss.
type progress struct {
	count      int
	revision   int64
	generation int64 // the master's generation in the last write
	// uncertain reports that the record must be read, because a write has failed.
	uncertain bool
	// refuted is the cause that the Loss had when it was last refuted; "" if it has not been.
	refuted cluster.SuspicionCause

	startedAt mono.Time     // the first attempt to write since the last deletion
	triedAt   mono.Time     // the first attempt to write the next count; zero if there was none
	writeTime time.Duration // how long the last count took to write, including failed attempts
	gapFrom   mono.Time     // when the first probe after that write was sent; zero if none was
}

// Count returns the count of the suspicion that is in the store, as far as that is known, or 0.
func (c *Counter) Count() int { return c.count }

// ProbeSent records that a probe was sent. A gap begins only then, so the time for which the store or this process
// has stalled doesn't count against the master.
func (c *Counter) ProbeSent(now mono.Time) {
	if c.gapFrom.IsZero() {
		c.gapFrom = now
	}
}

// Next returns the Call to make now, if any, and when to call it again. generation is that of the master.
func (c *Counter) Next(now mono.Time, loss Loss, generation int64, t Timing) (Call, mono.Time) {
	if c.call.Kind != NoCall {
		return Call{}, Never
	}
	if loss.Since != c.loss.Since {
		c.progress = progress{}
	}
	c.loss = loss

	call, dueAt := c.plan(generation, t)
	if dueAt = max(dueAt, c.retryAt); now < dueAt {
		return Call{}, dueAt
	}

	c.call = call
	if call.Kind == Advance {
		c.stored, c.generation = true, generation
		c.startedAt, c.triedAt = cmp.Or(c.startedAt, now), cmp.Or(c.triedAt, now)
	}
	return call, Never
}

// plan returns the next Call and when it is due.
func (c *Counter) plan(generation int64, t Timing) (Call, mono.Time) {
	next := Call{Kind: Advance, Count: min(c.count+1, cluster.ConfirmedCount), Previous: c.revision}
	switch {
	case c.stored && c.progress == progress{gapFrom: c.gapFrom}: // nothing was written about this Loss
		return Call{Kind: Withdraw}, 0
	case c.loss.Since.IsZero():
		return Call{}, Never
	case c.uncertain:
		return Call{Kind: Read}, 0
	case c.count == 0:
		return next, c.loss.Since.Add(t.firstDelay(c.loss.Cause) + c.roundTrip(t))
	case c.count == cluster.ConfirmedCount && generation != c.generation:
		return next, 0
	case c.gapFrom.IsZero():
		return Call{}, Never
	case c.count == cluster.ConfirmedCount:
		return Call{Kind: Read}, c.gapFrom.Add(t.gap(cluster.CauseSilent)) // the suspicion may still be refuted
	case next.Count == cluster.ConfirmedCount && c.loss.Cause == cluster.CauseSilent:
		// Silence is confirmed no earlier than silenceTimeout after the first write. The master can then refute after a
		// shorter pause, even if a link has broken meanwhile, or the round trip has grown and no answer has shown that.
		return next, max(c.gapFrom.Add(c.gap(t)), c.startedAt.Add(t.Silence))
	default:
		return next, c.gapFrom.Add(c.gap(t))
	}
}

// roundTrip returns the time that a slow network adds to each wait.
func (c *Counter) roundTrip(t Timing) time.Duration { return min(c.loss.RoundTrip, t.Silence/2) }

// gap returns how long the current count must stand.
func (c *Counter) gap(t Timing) time.Duration {
	// After a refutation the Loss says little about the master, unless the master's keeper has exited since.
	exitedSince := c.loss.Cause == cluster.CauseExited && c.refuted != cluster.CauseExited
	if c.refuted != "" && !exitedSince {
		return t.slowGap()
	}

	// A store that was slow or down for this keeper may still be slow or down for the processes that would refute the
	// suspicion.
	return max(t.gap(c.loss.Cause), min(c.writeTime/2, 2*t.slowGap())) + c.roundTrip(t)
}

// Advanced records that an Advance has succeeded.
func (c *Counter) Advanced(now mono.Time, revision int64) {
	c.setCount(now, c.call.Count, revision)
	c.call = Call{}
}

func (c *Counter) setCount(now mono.Time, count int, revision int64) {
	c.count, c.revision = count, revision
	c.gapFrom, c.writeTime = 0, 0
	if !c.triedAt.IsZero() {
		c.writeTime, c.triedAt = now.Sub(c.triedAt), 0
	}
}

// Stored records the result of a Read. count is 0 if the store has no record that this process has written about this
// master. A write that has failed may have been applied, even twice, so only a missing record is a refutation.
func (c *Counter) Stored(now mono.Time, count int, revision int64) {
	c.call, c.uncertain = Call{}, false
	switch {
	case count == 0 && c.count == 0: // the first write is still to be made
	case count == 0:
		c.progress = progress{refuted: c.loss.Cause}
	case count == c.count && !c.triedAt.IsZero():
		c.revision = revision
	default:
		c.setCount(now, count, revision)
	}
}

// Deleted records that the watch has seen the deletion of the record. silenceTimeout counts again from the next write,
// because a late repetition of the first one may restore the record at any time, and then no Call shows the refutation.
func (c *Counter) Deleted() { c.startedAt = 0 }

// Withdrawn records that a Withdraw has succeeded.
func (c *Counter) Withdrawn() { c.call, c.stored = Call{}, false }

// Failed records that the Call has failed. conflict reports that the store has answered, so that the next Call need not
// be delayed.
func (c *Counter) Failed(now mono.Time, conflict bool) {
	// The first write is unconditional, and is simply repeated.
	c.uncertain = c.uncertain || (c.call.Kind == Advance && c.count > 0)
	c.call = Call{}
	if !conflict {
		c.retryAt = now.Add(retryInterval)
	}
}

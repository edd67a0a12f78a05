package provision

import (
	"context"
	"time"

	"stolon/internal/keeper/clusterview"
)

// First and longest pause between two base backups for the same end. Each has
// the source write a checkpoint at once and sends all its data.
const firstCopyPause, longestCopyPause = time.Second, time.Minute

// copies remembers base backups that failed in a row.
type copies struct {
	aim   clusterview.Aim
	pause time.Duration // before the next one
}

func (c *copies) failed() { c.pause = min(max(2*c.pause, firstCopyPause), longestCopyPause) }

// pauseCopies waits before a base backup that is tried again. Another aim, such as
// another master or another address of it, ends the wait with the step.
func (m *Provisioner) pauseCopies(ctx context.Context) error {
	c := &m.copies
	if now := m.opts.Cluster.View().Aim(); c.aim != now {
		*c = copies{aim: now}
	}
	if c.pause == 0 {
		return nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(c.pause):
		return nil
	}
}

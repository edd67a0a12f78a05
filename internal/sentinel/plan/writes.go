package plan

import (
	"time"

	"stolon/internal/cluster"
)

// A store can answer reads and refuse writes: etcd does so when it is out of space, when its disk
// stalls, or when a role was lost. Then no keeper can report, and their silence proves nothing.
// Any write by any process shows that the store accepts writes. If there is none, the leading
// sentinel writes something itself.

// WriteDue returns when the leading sentinel must write something, unless it sees a write of
// another process before. In a healthy cluster it always does.
func (m Memory) WriteDue(set cluster.Settings) time.Duration {
	return m.lastWrite + set.SleepInterval.Duration*11/10
}

// writesFailed reports whether the store has accepted no write for so long that silence doesn't
// count.
func (m Memory) writesFailed(set cluster.Settings, now time.Duration) bool {
	return m.written && now-m.lastWrite > readGap(set.SleepInterval.Duration)
}

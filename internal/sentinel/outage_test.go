package sentinel

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/event"
)

// A store without space answers reads. That is one outage, and its effect on failure detection is
// logged although the leader has a decision that it can't write.
func TestRefusedWritesAreOneOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRoom(t)
		r.made("")
		defer r.sentinel("s1")()
		time.Sleep(time.Minute)

		r.refuseWrites(errors.New("database space exceeded"))
		r.beat("1") // the leader wants to record that this keeper is healthy
		time.Sleep(25 * time.Second)
		if n := r.logs.FilterMessage(event.StoreRejectsWrites.Text()).Len(); n == 0 {
			t.Error("it was not logged that the store refuses writes")
		}
		if n := r.logs.FilterMessage("store answers again").Len(); n != 0 {
			t.Errorf("%d recoveries were logged during the outage, want 0", n)
		}

		r.refuseWrites(nil)
		time.Sleep(10 * time.Second)
		if n := r.logs.FilterMessage("store answers again").Len(); n != 1 {
			t.Errorf("%d recoveries were logged after the outage, want 1", n)
		}
	})
}

// refuseWrites makes each write of a sentinel fail with err; nil ends that.
func (r *room) refuseWrites(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writeErr = err
}

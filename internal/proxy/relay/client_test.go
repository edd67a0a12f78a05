package relay

import (
	"io"
	"strings"
	"testing"
	"time"
)

// A client that has gone while it waited leaves its place and is never led.
func TestAClientThatHasGoneDoesNotWait(t *testing.T) {
	w := newWorld(t, dialTCP)
	w.f.opts.HoldTimeout = time.Hour
	w.f.Lead("", w.clock.Now()+time.Hour)
	client := w.connect()
	send(t, client, plainStart)
	w.awaitHeld(1)
	client.Close()
	w.awaitHeld(0)
}

// A client that leaves without a word costs no descriptor any more, although the
// master doesn't notice.
func TestAClientThatLeavesWithoutAWordIsForgotten(t *testing.T) {
	for _, hold := range []time.Duration{0, time.Hour} {
		w := newWorld(t, dialTCP, func(o *Options) { o.HoldTimeout = hold })
		w.lead()
		client := w.connect()
		w.accept()
		client.Close()
		for deadline := time.Now().Add(20 * time.Second); w.f.Open() != 0; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("with --hold-timeout %s %d connections are still served", hold, w.f.Open())
			}
		}
	}
}

// A client that ends its half after the start-up still gets its answer, whole.
func TestAClientThatHasOnlySaidItsStartUpIsAnswered(t *testing.T) {
	for _, hold := range []time.Duration{0, time.Hour} {
		w := newWorld(t, dialTCP)
		client, server := w.newcomer(hold)
		send(t, client, plainStart)
		receive(t, server, plainStart)
		client.CloseWrite()
		send(t, server, asksPass)
		if rest, err := io.ReadAll(server); len(rest) > 0 || err != nil {
			t.Fatalf("the server read %q, %v, want the end", rest, err)
		}
		send(t, server, "more")
		receive(t, client, asksPass+"more")
	}
}

func (w *world) awaitHeld(want int) {
	w.t.Helper()
	for deadline := time.Now().Add(20 * time.Second); w.f.Held() != want; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			w.t.Fatalf("Held() = %d, want %d", w.f.Held(), want)
		}
	}
}

// A master whose connections are used up by those that waited lets the others
// wait on. One that comes while it is full hears of it at once.
func TestThoseThatWaitedWaitOnWhileTheMasterIsFull(t *testing.T) {
	m := &master{says: startingUp}
	beside(t, m, func(h *holder) {
		_, answer := h.begin(plainStart)
		time.Sleep(time.Second)
		m.set(tooMany)
		time.Sleep(5 * time.Second)
		h.want("a client that has waited", answer, "nothing yet")
		_, late := h.begin(plainStart)
		if got := late(); !strings.Contains(got, tooMany) {
			t.Errorf("a client that comes now read %q, want %q", got, tooMany)
		}
		m.set("")
		time.Sleep(time.Second)
		h.want("a client that has waited", answer, asksPass)
	})
}

// A master that takes connections and answers none is noticed, and so is its
// first answer.
func TestAMasterThatAnswersNobodyIsNoticed(t *testing.T) {
	m := &master{says: "silence"}
	beside(t, m, func(h *holder) {
		h.begin(plainStart)
		time.Sleep(answerLimit - time.Second)
		if h.Mute() {
			t.Errorf("Mute() = true after %s", answerLimit-time.Second)
		}
		time.Sleep(2 * time.Second)
		if !h.Mute() {
			t.Errorf("Mute() = false after %s", answerLimit+time.Second)
		}
		m.set("")
		time.Sleep(dialTimeout + time.Second)
		if h.Mute() {
			t.Error("Mute() = true though it answers")
		}
	})
}

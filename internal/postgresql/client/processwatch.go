package client

import (
	"sync"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/proc"
)

// receiverWatch watches the WAL receiver. Its exit is a standby's first sign of a lost primary.
type receiverWatch struct{ process *proc.Process }

// exited returns a channel that is closed when process pid has exited. It returns nil for pid 0.
func (w *receiverWatch) exited(pid int) <-chan struct{} {
	if pid == 0 {
		return nil
	}
	if p := w.process; p != nil && p.PID == pid && p.Alive() {
		return p.Exited()
	}

	process, err := proc.Open(pid)
	if err != nil { // it has exited already
		closed := make(chan struct{})
		close(closed)
		return closed
	}
	w.process = process
	return process.Exited()
}

// senderWatch watches the WAL senders of standbys. The exit of one is a primary's first sign of a
// lost standby.
type senderWatch struct {
	mu      sync.Mutex
	watched map[int]bool  // by process ID
	next    chan struct{} // closed at the next exit; nil until it is requested
}

// anyExited returns a channel that is closed when the WAL sender of any standby has exited. It
// returns nil if there is no such sender.
func (w *senderWatch) anyExited(rows []postgresql.ReplicationRow) <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next == nil {
		w.next = make(chan struct{})
	}

	next := w.next
	found := false
	for _, row := range rows {
		if isStandby := row.Slot != ""; isStandby {
			found = true
			w.watchLocked(row.PID)
		}
	}
	if !found {
		return nil
	}
	return next
}

func (w *senderWatch) watchLocked(pid int) {
	if w.watched[pid] {
		return
	}
	process, err := proc.Open(pid)
	if err != nil { // it has exited already
		w.notifyLocked()
		return
	}

	if w.watched == nil {
		w.watched = map[int]bool{}
	}
	w.watched[pid] = true
	go func() {
		<-process.Exited()
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.watched, pid)
		w.notifyLocked()
	}()
}

func (w *senderWatch) notifyLocked() {
	if w.next != nil {
		close(w.next)
		w.next = nil
	}
}

package lifeline

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

const (
	// connectTimeout bounds the dial and the greeting of a lifeline.
	connectTimeout = time.Second
	// reconnectInterval separates the attempts to establish a lifeline.
	reconnectInterval = 2 * time.Second
	// maxFailedAttempts is the number of attempts after which a lifeline is reported as unconnected.
	// Fewer failures may only mean that its process has just died.
	maxFailedAttempts = 5

	// After a FIN, two consecutive probes must find the port gone (doc/protocol.md S5). Up to maxProbes
	// are made, because the kernel may close a process's connections before its listener.
	maxProbes     = 10
	probeInterval = 100 * time.Millisecond
	probeTimeout  = 200 * time.Millisecond
)

// State is what the end of a lifeline has shown about its process.
type State int

const (
	// Closed means that the lifeline has ended with a FIN. Exited or Alive follows, unless the
	// lifeline is released first.
	Closed State = iota
	// Exited means that the process has certainly exited.
	Exited
	// Alive means that the process is alive, or that its exit couldn't be confirmed.
	Alive
)

// Event reports the State of a process.
type Event struct {
	UID   string
	State State
}

// Holder maintains lifelines to other processes. Its methods must be called from one goroutine.
type Holder struct {
	dial   DialFunc
	log    *zap.Logger
	events chan Event
	group  sync.WaitGroup
	held   map[string]heldLifeline // by UID

	mu       sync.Mutex
	attempts map[string]int // since the lifeline was last established, by UID
}

type heldLifeline struct {
	address string
	release context.CancelFunc
}

// NewHolder returns a Holder without lifelines.
func NewHolder(dial DialFunc, log *zap.Logger) *Holder {
	return &Holder{
		dial:     dial,
		log:      log,
		events:   make(chan Event),
		held:     map[string]heldLifeline{},
		attempts: map[string]int{},
	}
}

// Hold sets the lifelines to maintain, as addresses by UID. It opens and releases them in the background.
func (h *Holder) Hold(addresses map[string]string) {
	for uid, l := range h.held {
		if addresses[uid] != l.address {
			l.release()
			delete(h.held, uid)
		}
	}
	for _, uid := range cluster.SortedKeys(addresses) {
		address := addresses[uid]
		if _, ok := h.held[uid]; ok {
			continue
		}
		ctx, release := context.WithCancel(context.Background())
		h.held[uid] = heldLifeline{address: address, release: release}
		h.group.Go(func() { h.maintain(ctx, uid, address) })
	}
}

// Holds reports whether the lifeline of the process uid is maintained, whether or not it is connected.
func (h *Holder) Holds(uid string) bool {
	_, ok := h.held[uid]
	return ok
}

// Events returns the channel on which the ends of established lifelines are reported.
func (h *Holder) Events() <-chan Event { return h.events }

// Unconnected returns the sorted UIDs of the processes whose lifelines repeatedly couldn't be established.
func (h *Holder) Unconnected() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []string
	for _, uid := range cluster.SortedKeys(h.attempts) {
		if h.attempts[uid] >= maxFailedAttempts {
			out = append(out, uid)
		}
	}
	return out
}

func (h *Holder) recordAttempt(uid string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.attempts[uid]++
}

func (h *Holder) resetAttempts(uid string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.attempts, uid)
}

// Close releases all lifelines.
func (h *Holder) Close() {
	h.Hold(nil)
	h.group.Wait()
}

// maintain keeps the lifeline to one process open until ctx ends.
func (h *Holder) maintain(ctx context.Context, uid, address string) {
	defer h.resetAttempts(uid)
	logged := false
	for ctx.Err() == nil {
		h.recordAttempt(uid)
		closed, err := h.holdOnce(ctx, uid, address)
		switch {
		case closed:
			h.send(ctx, uid, Closed)
			if h.hasExited(ctx, uid, address) {
				h.send(ctx, uid, Exited)
			} else {
				h.send(ctx, uid, Alive)
			}
		case err != nil && !logged && ctx.Err() == nil:
			logged = true
			h.log.Info("cannot connect to a lifeline: if that process dies, its leases must expire first (--lifeline-address)",
				zap.String("uid", uid), zap.String("address", address), zap.Error(err))
		}
		mono.Sleep(ctx, reconnectInterval)
	}
}

func (h *Holder) send(ctx context.Context, uid string, state State) {
	select {
	case h.events <- Event{uid, state}:
	case <-ctx.Done():
	}
}

// holdOnce opens a lifeline and waits for its end. closed reports that the peer
// sent a FIN, err that the lifeline couldn't be established.
func (h *Holder) holdOnce(ctx context.Context, uid, address string) (closed bool, err error) {
	conn, r, peerUID, err := h.connect(ctx, address, connectTimeout)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	if peerUID != uid {
		return false, errGreeting
	}
	h.resetAttempts(uid)
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, err = r.ReadByte()
	return errors.Is(err, io.EOF), nil
}

// hasExited reports whether the process, whose lifeline has ended, has exited.
func (h *Holder) hasExited(ctx context.Context, uid, address string) bool {
	gone := 0
	for range maxProbes {
		if !h.isPortGone(ctx, uid, address) {
			gone = 0
		} else if gone++; gone == 2 {
			return true
		}
		if !mono.Sleep(ctx, probeInterval) {
			break
		}
	}
	return false
}

// isPortGone reports whether the process no longer listens on its port: the dial is refused or times
// out, or another process greets. A timeout suffices, because a container's address disappears with
// it. A connection without a greeting proves nothing: a middlebox that closes connections on behalf
// of the process also accepts them on its behalf.
func (h *Holder) isPortGone(ctx context.Context, uid, address string) bool {
	conn, _, peerUID, err := h.connect(ctx, address, probeTimeout)
	if err != nil {
		return ctx.Err() == nil && isRemoteFailure(err)
	}
	_ = conn.Close()
	return peerUID != uid
}

// isRemoteFailure reports whether a dial failed because of the peer or the network, and not for a
// local reason such as EMFILE.
func isRemoteFailure(err error) bool {
	remote := []error{
		syscall.ECONNREFUSED, syscall.EHOSTUNREACH, syscall.ETIMEDOUT, os.ErrDeadlineExceeded, context.DeadlineExceeded,
	}
	return slices.ContainsFunc(remote, func(target error) bool { return errors.Is(err, target) })
}

var errGreeting = errors.New("not a lifeline")

// connect dials the address and returns the UID in the greeting. The error is errGreeting if the
// connection was accepted by something other than a lifeline.
func (h *Holder) connect(
	ctx context.Context, address string, timeout time.Duration,
) (net.Conn, *bufio.Reader, string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := h.dial(ctx, address)
	if err != nil {
		return nil, nil, "", err
	}

	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	r := bufio.NewReaderSize(conn, 128)
	first, err := r.ReadSlice('\n')
	peerUID, ok := strings.CutPrefix(strings.TrimSuffix(string(first), "\n"), greeting)
	if !stop() || err != nil || !ok {
		_ = conn.Close()
		return nil, nil, "", errGreeting
	}
	return conn, r, peerUID, nil
}

package lifeline

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

const (
	// connectTimeout is how long a connection and its greeting may take, and glance
	// the same for a look whether the process has exited: there may be others.
	connectTimeout = time.Second
	probeTimeout   = 200 * time.Millisecond
	// probePause lies between the looks whether a process has really exited, of which
	// two in a row must find it gone (doc/protocol.md S5). There are at most maxProbes of
	// them, because the kernel may end the connections of a process before its port.
	probePause = 100 * time.Millisecond
	maxProbes  = 10
	// retryPause lies between two tries to get hold of a lifeline.
	retryPause = 2 * time.Second
	// unheldAfter is after how many tries in vain a lifeline counts as one that can't be
	// held. The process may just have died.
	unheldAfter = 5
)

// Holder holds lifelines to other processes. Its methods are for one goroutine.
type Holder struct {
	dial  func(ctx context.Context, address string) (net.Conn, error)
	log   *zap.Logger
	news  chan News
	group sync.WaitGroup
	held  map[string]heldLifeline // by uid

	mu    sync.Mutex
	tries map[string]int // in vain since the lifeline was last held, by uid
}

// News is what the end of a lifeline has shown of its process.
type News struct {
	UID  string
	Sign Sign
}

// Sign is a step of the way from the end of a lifeline to a verdict.
type Sign int

const (
	// Ended is the first sign: the lifeline has ended with a FIN. Exited or Lives follows,
	// unless the lifeline is no longer to be held.
	Ended Sign = iota
	// Exited is the verdict that the process has exited.
	Exited
	// Lives is the verdict that it lives, or that this isn't certain.
	Lives
)

type heldLifeline struct {
	address string
	release context.CancelFunc
}

// NewHolder returns a Holder of no lifeline.
func NewHolder(dial func(ctx context.Context, address string) (net.Conn, error), log *zap.Logger) *Holder {
	return &Holder{dial: dial, log: log, news: make(chan News), held: map[string]heldLifeline{}, tries: map[string]int{}}
}

// Hold makes the lifelines held those to the given processes, addresses by uid. It
// opens and drops what differs, and doesn't wait for it.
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
		ctx, drop := context.WithCancel(context.Background())
		h.held[uid] = heldLifeline{address: address, release: drop}
		h.group.Go(func() { h.keepHolding(ctx, uid, address) })
	}
}

// Holds reports whether the lifeline of the process uid is among those to be held.
func (h *Holder) Holds(uid string) bool {
	_, ok := h.held[uid]
	return ok
}

// News returns a channel of what has become of the processes whose lifeline was held.
func (h *Holder) News() <-chan News { return h.news }

// Unheld returns the uids of the processes whose lifelines can't be held, in order.
func (h *Holder) Unheld() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []string
	for _, uid := range cluster.SortedKeys(h.tries) {
		if h.tries[uid] >= unheldAfter {
			out = append(out, uid)
		}
	}
	return out
}

func (h *Holder) noteTry(uid string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.tries[uid]++
}

func (h *Holder) noteHeld(uid string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.tries, uid)
}

// Close drops all lifelines.
func (h *Holder) Close() {
	h.Hold(nil)
	h.group.Wait()
}

// keepHolding holds the lifeline to one process, and opens it again after it ended,
// until ctx ends.
func (h *Holder) keepHolding(ctx context.Context, uid, address string) {
	defer h.noteHeld(uid) // it is no longer to be held
	told := false
	for ctx.Err() == nil {
		h.noteTry(uid)
		end, err := h.holdOnce(ctx, uid, address)
		switch {
		case end:
			h.tell(ctx, uid, Ended)
			if h.hasExited(ctx, uid, address) {
				h.tell(ctx, uid, Exited)
			} else {
				h.tell(ctx, uid, Lives)
			}
		case err != nil && !told && ctx.Err() == nil:
			told = true
			h.log.Info("a lifeline can't be held: should that process die, its promises are waited for (--lifeline-address)",
				zap.String("uid", uid), zap.String("address", address), zap.Error(err))
		}
		mono.Sleep(ctx, retryPause)
	}
}

func (h *Holder) tell(ctx context.Context, uid string, sign Sign) {
	select {
	case h.news <- News{uid, sign}:
	case <-ctx.Done():
	}
}

// holdOnce opens a lifeline and waits for its end. ended reports that the other side
// closed it, err why there was none.
func (h *Holder) holdOnce(ctx context.Context, uid, address string) (ended bool, err error) {
	conn, r, who, err := h.connect(ctx, address, connectTimeout)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	if who != uid {
		return false, errGreeting
	}
	h.noteHeld(uid)
	defer context.AfterFunc(ctx, func() { conn.Close() })()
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
		if !mono.Sleep(ctx, probePause) {
			break
		}
	}
	return false
}

// isPortGone reports whether the process certainly doesn't answer at its port any more:
// connections are refused or get no answer, or another process answers. No answer is
// enough, because the address of a container disappears with it. What is accepted
// without a greeting proves nothing: a box between the two that ends connections in the
// place of the process also accepts them in its place.
func (h *Holder) isPortGone(ctx context.Context, uid, address string) bool {
	conn, _, who, err := h.connect(ctx, address, probeTimeout)
	if err != nil {
		return ctx.Err() == nil && isUnanswered(err)
	}
	conn.Close()
	return who != uid
}

// isUnanswered reports whether a dial failed because of the other end, or of the way
// there, and not for a reason of this process, such as too many open files.
func isUnanswered(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ETIMEDOUT) ||
		errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
}

var errGreeting = errors.New("not a lifeline")

// connect connects to the address and returns the uid of the process that answers. Its
// error is errGreeting if a connection was accepted, but no lifeline.
func (h *Holder) connect(ctx context.Context, address string, limit time.Duration) (net.Conn, *bufio.Reader, string, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, err := h.dial(ctx, address)
	if err != nil {
		return nil, nil, "", err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	r := bufio.NewReaderSize(conn, 128)
	first, err := r.ReadSlice('\n')
	who, ok := strings.CutPrefix(strings.TrimSuffix(string(first), "\n"), greeting)
	if !stop() || err != nil || !ok {
		conn.Close()
		return nil, nil, "", errGreeting
	}
	return conn, r, who, nil
}

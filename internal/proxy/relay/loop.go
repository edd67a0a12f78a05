package relay

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"stolon/internal/proxy/fence"
)

const (
	// maxRead is the most that a session transfers in one direction before the others have their turn.
	maxRead = 128 << 10
	// maxEvents is the number of sockets that one epoll_wait reports.
	maxEvents = 256
	// A loop is busy after busyRounds rounds without a gap of busyGap, and until the next such gap; see wait.
	busyRounds = 32
	busyGap    = 10 * time.Millisecond
)

// loop is an event loop: one goroutine that transfers the data of many established sessions with one buffer.
// Polling is level-triggered, and each socket gets one read in each round. The writes follow all
// reads of the round, so that the reads share one reading of the clock, which is a system call.
type loop struct {
	gate  *fence.Gate
	epoll int

	// Only the loop's goroutine uses the following fields.

	// buf has the data of received in buf[:used]. Before each read, used is less than maxRead, so the read fits.
	buf  []byte
	used int
	// received has what was read in this round, and is not forwarded yet.
	received []received
	// holding has the sessions with a direction that waits for a renewal of the lease or the end of a drain.
	holding map[*session]struct{}
	// rounds counts the rounds since the last gap, up to busyRounds.
	rounds int
	// polled is a duplicate of epoll in the runtime's poller. It is nil while the loop is busy.
	polled *os.File

	mu      sync.Mutex
	wakeup  int // an eventfd; -1 once closed
	sockets map[int32]*loopSocket
}

// received is the result of session.receive.
type received struct {
	session *session
	from    side
	data    []byte
}

func newLoop(gate *fence.Gate) (*loop, error) {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create an epoll instance: %w", err)
	}
	_ = unix.SetNonblock(epoll, true) // so that os.NewFile polls it; otherwise park falls back
	wakeup, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		_ = unix.Close(epoll)
		return nil, fmt.Errorf("create an eventfd: %w", err)
	}

	l := &loop{
		gate:    gate,
		epoll:   epoll,
		wakeup:  wakeup,
		buf:     make([]byte, 2*maxRead),
		holding: map[*session]struct{}{},
		sockets: map[int32]*loopSocket{},
	}
	event := unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(wakeup)}
	if err := unix.EpollCtl(epoll, unix.EPOLL_CTL_ADD, wakeup, &event); err != nil {
		l.close()
		return nil, fmt.Errorf("poll an eventfd: %w", err)
	}
	return l, nil
}

// close releases the file descriptors of a loop that isn't running.
func (l *loop) close() {
	l.mu.Lock()
	defer l.mu.Unlock()

	_ = l.polled.Close()
	_ = unix.Close(l.epoll)
	_ = unix.Close(l.wakeup)
	l.wakeup = -1
}

// wake makes the loop check the fence for the sessions that hold data, and whether it must stop.
func (l *loop) wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, _ = unix.Write(l.wakeup, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // if this fails, the loop is awake or closed
}

// leastBusyLoop returns the loop with the fewest sessions, or nil if there is none.
func (r *Relay) leastBusyLoop() *loop {
	if len(r.loops) == 0 {
		return nil
	}
	return slices.MinFunc(r.loops, func(a, b *loop) int { return cmp.Compare(a.size(), b.size()) })
}

func (l *loop) size() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.sockets)
}

// takeSockets moves the connections of s from the runtime's poller to the loop. The caller holds the session's mutex.
// What was read ahead becomes pending data. If takeSockets returns false, nothing has changed.
func (l *loop) takeSockets(s *session, conns [2]connSocket) bool {
	client, err := duplicate(conns[clientSide].conn)
	if err != nil {
		return false
	}
	server, err := duplicate(conns[serverSide].conn)
	if err != nil {
		_ = unix.Close(client)
		return false
	}

	for from, fd := range [2]int{client, server} {
		s.sockets[from] = &loopSocket{loop: l, session: s, fd: int32(fd), side: side(from)}
		conns[from].close() // this interrupts a read ahead
		f := &s.flows[from]
		f.pending, f.readErr = conns[from].ahead.interrupted()
		if len(f.pending) > 0 || f.readErr != nil {
			f.state = writing
		}
	}
	return true
}

// start delivers the pending data of a session that has the loop's sockets, and lets the loop do the rest.
func (l *loop) start(s *session) {
	for from := range s.flows {
		f := &s.flows[from]
		if f.state == writing {
			s.transfer(side(from), nil)
		}
		if f.state == holding {
			// Only the loop's goroutine may add the session to l.holding. A socket that is polled for writing causes an event at
			// once, and the loop then checks the fence itself.
			f.state = writing
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == closed {
		return
	}
	l.mu.Lock() // the loop handles no event of the session until both sockets are registered
	for from := range s.sockets {
		socket := s.loopSocket(side(from))
		l.sockets[socket.fd] = socket
	}
	err := s.updatePolling()
	l.mu.Unlock()
	if err != nil {
		s.closeLocked(socket.reset)
	}
}

func (l *loop) forget(socket *loopSocket) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.sockets[socket.fd] == socket {
		delete(l.sockets, socket.fd)
	}
}

// run handles events until it is woken after stop has been closed.
func (l *loop) run(stop <-chan struct{}) {
	wakeup := int32(l.wakeup)
	events := make([]unix.EpollEvent, maxEvents)
	for {
		for _, event := range events[:l.wait(events)] {
			if event.Fd != wakeup {
				l.handle(event)
				continue
			}

			l.flush()
			_, _ = unix.Read(int(wakeup), l.buf[:8])
			select {
			case <-stop:
				return
			default:
				l.resume()
			}
		}
		l.flush()
	}
}

// wait waits for events, and returns their number, which may be 0.
//
// A busy loop waits without involving the runtime's scheduler, whose thread switches take more CPU time than a query's
// system calls. But the runtime's monitor thread polls at a high rate whenever a processor has just become active, so
// for a short burst, such as a login, it is cheaper to park.
func (l *loop) wait(events []unix.EpollEvent) int {
	if l.rounds < busyRounds {
		start := time.Now()
		n := l.park(events)
		l.rounds++
		if time.Since(start) >= busyGap {
			l.rounds = 0
		}
		return n
	}

	if l.polled != nil { // in the runtime's poller, each event would wake another thread
		_ = l.polled.Close()
		l.polled = nil
	}
	n := l.poll(events, busyGap)
	if n == 0 {
		l.rounds = 0
	}
	return max(n, 0)
}

// park waits for events in the runtime's poller.
func (l *loop) park(events []unix.EpollEvent) (n int) {
	if l.polled == nil {
		if fd, err := unix.FcntlInt(uintptr(l.epoll), unix.F_DUPFD_CLOEXEC, 0); err == nil {
			l.polled = os.NewFile(uintptr(fd), "epoll")
		}
	}
	raw, err := l.polled.SyscallConn()
	if err == nil {
		err = raw.Read(func(uintptr) bool {
			n = l.poll(events, 0)
			return n != 0
		})
	}
	if err != nil { // the process has no free file descriptor
		n, _ = unix.EpollWait(l.epoll, events, -1)
	}
	return max(n, 0)
}

// poll is epoll_wait without the runtime's scheduler. It returns -1 after a signal, such as a request to yield.
func (l *loop) poll(events []unix.EpollEvent, timeout time.Duration) int {
	n, _, _ := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(l.epoll),
		uintptr(unsafe.Pointer(&events[0])), uintptr(len(events)), uintptr(timeout.Milliseconds()), 0, 0)
	return int(n)
}

// handle advances the directions that wait for the event. Numbers of file descriptors are reused, so the event may
// belong to an earlier socket. That only costs a system call, because no read or write blocks.
func (l *loop) handle(event unix.EpollEvent) {
	l.mu.Lock()
	socket := l.sockets[event.Fd]
	l.mu.Unlock()
	if socket == nil {
		return
	}

	const failed = unix.EPOLLERR | unix.EPOLLHUP
	readable := event.Events&(unix.EPOLLIN|failed) != 0
	writable := event.Events&(unix.EPOLLOUT|failed) != 0

	s := socket.session
	if readable && s.flows[socket.side].state == reading {
		if data, ok := s.receive(socket.side, l.buf[l.used:l.used+maxRead]); ok {
			l.received = append(l.received, received{s, socket.side, data})
			l.used += len(data)
		}
	}
	if writable && s.flows[socket.side.other()].state == writing {
		s.transfer(socket.side.other(), nil)
		l.update(s)
	}
	if l.used >= maxRead {
		l.flush()
	}
}

// flush forwards what has been received. The clock is read after all reads and before any write, as forward requires.
func (l *loop) flush() {
	if len(l.received) == 0 {
		return
	}
	at := l.gate.Read()
	for _, r := range l.received {
		r.session.forward(r.from, r.data, at)
		l.update(r.session)
	}
	clear(l.received)
	l.received = l.received[:0]
	l.used = 0
}

// resume checks the fence again for the sessions that hold data.
func (l *loop) resume() {
	held := l.holding
	l.holding = map[*session]struct{}{}
	for s := range held {
		for from := range s.flows {
			if s.flows[from].state == holding {
				s.transfer(side(from), nil)
			}
		}
		l.update(s)
	}
}

// update makes the loop wait for what the directions of s wait for.
func (l *loop) update(s *session) {
	if s.flows[clientSide].state == holding || s.flows[serverSide].state == holding {
		l.holding[s] = struct{}{}
	}
	if s.updatePolling() != nil {
		s.Reset()
	}
}

// updatePolling registers both sockets for the events that the flows wait for. It fails only if the kernel is out of
// memory.
func (s *session) updatePolling() error {
	for _, end := range [...]side{clientSide, serverSide} {
		var events uint32
		if s.flows[end].state == reading {
			events |= unix.EPOLLIN
		}
		if s.flows[end.other()].state == writing {
			events |= unix.EPOLLOUT
		}
		if err := s.loopSocket(end).poll(events); err != nil {
			return err
		}
	}
	return nil
}

// loopSocket returns a socket of a session that is on an event loop.
func (s *session) loopSocket(end side) *loopSocket {
	socket, _ := s.sockets[end].(*loopSocket)
	return socket
}

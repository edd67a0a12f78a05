package relay

import (
	"bytes"
	"errors"
	"io"
	"sync/atomic"

	"stolon/internal/mono"
	"stolon/internal/postgresql/pgwire"
	"stolon/internal/proxy/fence"
)

// blockingBufferSize is the buffer of each direction of a session that has goroutines.
const blockingBufferSize = 8 << 10

// flowState is what one direction of an established session waits for.
type flowState uint8

const (
	reading flowState = iota // for data from the sender
	writing                  // for space at the receiver; nothing is read meanwhile, which slows the sender down
	holding                  // for a renewal of the lease, or the end of a drain; nothing is read meanwhile
	ended                    // for nothing
)

// flow is one direction of an established session. One goroutine at a time uses it.
type flow struct {
	state   flowState
	used    bool   // the flow has carried data
	pending []byte // read but not written; only while writing or holding
	readErr error  // follows pending; io.EOF at the end of the stream

	terminated atomic.Bool // the last data was a Terminate message; the other direction reads this field
}

// transfer advances one direction by at most one read into buf and one write.
func (s *session) transfer(from side, buf []byte) {
	if data, ok := s.receive(from, buf); ok {
		s.forward(from, data, s.relay.gate.Read())
	}
}

// receive returns the pending data of a direction, or else reads into buf. It returns false if there is
// neither data nor the end of the stream. Otherwise the caller must pass the data to forward.
func (s *session) receive(from side, buf []byte) (data []byte, ok bool) {
	f := &s.flows[from]
	if f.state != reading {
		return f.pending, true
	}
	n, err := s.sockets[from].read(buf)
	f.readErr = err
	return buf[:n], n > 0 || err != nil
}

// forward writes, holds or discards the result of receive, and retains no part of its buffer. All data of
// established sessions passes through here, in event loops and in the simulator.
//
// The caller must have taken the Reading after it has read the data (protocol.md P3). If the process was frozen past
// the end of its lease before the Reading, the data is not written. If the process freezes after the Reading, the data
// had arrived before the end of the lease. This order rules out splice(2), and io.Copy, which uses it.
func (s *session) forward(from side, data []byte, at fence.Reading) {
	f := &s.flows[from]
	fresh := f.state == reading // otherwise data is f.pending
	if fresh && from == serverSide && len(data) > 0 {
		s.target.server.RecordReceived(mono.Time(s.askedAt.Load()), at.Now)
		if s.target.role == masterRole {
			advance(&s.relay.lastReceived, at.Now)
		}
	}

	switch s.target.route.Check(at) {
	case fence.Forward:
		if from == clientSide {
			data = s.deliverRequest(data, at.Now)
		} else {
			data = s.deliverResponse(data, at.Now)
		}
	case fence.Hold:
		f.state = holding
	default:
		f.state = ended
		s.Reset()
	}

	switch {
	case len(data) == 0 || f.state == ended:
		f.pending = nil
	case fresh:
		f.pending = bytes.Clone(data) // the caller uses its buffer again
	default:
		f.pending = data
	}
}

// deliver writes data, and then the end of the stream if that has been read. It sets the state of the
// flow, and returns the data for which the receiver has no space.
func (s *session) deliver(from side, data []byte) (rest []byte) {
	f := &s.flows[from]
	receiver := s.sockets[from.other()]
	if len(data) > 0 {
		f.used = true
		f.terminated.Store(pgwire.IsTerminate(data))
		n, err := receiver.write(data)
		if err != nil {
			f.state = ended
			if from == clientSide {
				s.recordServerGone()
			}
			s.close()
			return nil
		}
		if n < len(data) {
			f.state = writing
			return data[n:]
		}
	}
	if f.readErr == nil {
		f.state = reading
		return nil
	}

	f.state = ended
	if from == serverSide {
		s.recordServerGone()
	}
	// The other direction stays open: a client that has sent everything may await a response.
	if errors.Is(f.readErr, io.EOF) && receiver.closeWrite() {
		s.finish(from)
	} else {
		s.close()
	}
	return nil
}

// copyBlocking runs one direction of a session with blocking sockets until it has ended.
func (s *session) copyBlocking(from side) {
	buf := make([]byte, blockingBufferSize)
	f := &s.flows[from]
	var renewed <-chan struct{}
	for f.state != ended {
		s.transfer(from, buf)
		if f.state != holding {
			renewed = nil
			continue
		}
		// The lease may be renewed between the check of the fence and the wait. So the goroutine waits only on a channel that
		// it obtained before its last check. When it has none yet, it obtains one and checks again.
		if renewed != nil {
			<-renewed
		}
		renewed = s.relay.renewed.next()
	}
}

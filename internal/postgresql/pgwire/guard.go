package pgwire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strconv"
)

// The message types and authentication requests of the start-up phase, from "Message Formats" in
// PostgreSQL's manual.
const (
	typeAuthentication = 'R'
	typeError          = 'E'
	typeNotice         = 'N'
	typeNegotiate      = 'v'
	typeReady          = 'Z'

	requestOK           = 0
	requestCleartext    = 3
	requestMD5          = 5
	requestSASL         = 10
	requestSASLContinue = 11
	requestSASLFinal    = 12
)

const (
	headerSize     = 5       // bytes: type and length
	maxMessageSize = 1 << 20 // bytes, during start-up

	// The server chooses SCRAM's iteration count. A low one makes the password cheap to guess from the
	// client's proof, and a high one occupies the client. PostgreSQL's default is 4096.
	minIterations = 1000
	maxIterations = 10_000_000
)

// phase is the progress of a login. It only moves forward: through both SCRAM phases, or past them.
type phase int

const (
	awaitingRequest phase = iota
	awaitingSCRAMContinue
	awaitingSCRAMFinal // whose signature lib/pq verifies
	awaitingOK
	awaitingReady // lib/pq would still answer an authentication request
	established
)

// guard is a connection that withholds each message of the start-up phase until it is checked.
// After a violation, every Read fails.
type guard struct {
	net.Conn
	policy AuthPolicy

	phase   phase
	checked bytes.Reader // the unread rest of the last message
	err     error
}

func (g *guard) Read(p []byte) (int, error) {
	if g.checked.Len() > 0 {
		return g.checked.Read(p)
	}
	if g.phase == established {
		return g.Conn.Read(p)
	}

	var message []byte
	if g.err == nil {
		message, g.err = readMessage(g.Conn)
	}
	if g.err == nil {
		g.phase, g.err = g.policy.next(g.phase, message[0], message[headerSize:])
	}
	if g.err != nil {
		return 0, g.err
	}
	g.checked.Reset(message)
	return g.checked.Read(p)
}

// readMessage returns the next message with its header.
func readMessage(r io.Reader) ([]byte, error) {
	header := make([]byte, headerSize)
	if _, err := io.ReadFull(r, header); err != nil {
		return nil, err
	}
	length := binary.BigEndian.Uint32(header[1:])
	if length < 4 || length > maxMessageSize {
		// A postmaster that can't fork sends text without a length (report_fork_failure_to_client in postmaster.c).
		rest, _ := io.ReadAll(io.LimitReader(r, 200)) // whatever arrived
		return nil, fmt.Errorf("unexpected response from the server: %q", append(header, rest...))
	}
	message := append(header, make([]byte, length-4)...)
	_, err := io.ReadFull(r, message[headerSize:])
	return message, err
}

// next returns the phase after a message from the server. With an error, the phase is unchanged.
func (p AuthPolicy) next(now phase, kind byte, body []byte) (phase, error) {
	switch {
	case kind == typeError || kind == typeNotice || kind == typeNegotiate:
		return now, nil
	case now == awaitingReady && kind == typeReady:
		return established, nil
	case now == awaitingReady && kind != typeAuthentication:
		return now, nil
	case kind != typeAuthentication || len(body) < 4:
		return now, fmt.Errorf("%w: the server sent message %q instead of authenticating", ErrAuthMethod, kind)
	}

	var err error
	after := awaitingOK
	switch request := binary.BigEndian.Uint32(body); {
	case now == awaitingRequest && request == requestOK:
		after = awaitingReady
		err = p.check(none)
	case now == awaitingRequest && request == requestCleartext:
		err = p.check(cleartext)
	case now == awaitingRequest && request == requestMD5:
		err = p.check(md5)
	case now == awaitingRequest && request == requestSASL:
		after = awaitingSCRAMContinue
		err = p.check(scram)
	case now == awaitingSCRAMContinue && request == requestSASLContinue:
		after = awaitingSCRAMFinal
		err = checkIterations(body[4:])
	case now == awaitingSCRAMFinal && request == requestSASLFinal:
	case now == awaitingOK && request == requestOK:
		after = awaitingReady
	default:
		err = fmt.Errorf("%w: the server sent the unexpected authentication request %d", ErrAuthMethod, request)
	}
	if err != nil {
		return now, err
	}
	return after, nil
}

// checkIterations checks the iteration count in SCRAM's server-first-message (RFC 5802).
func checkIterations(message []byte) error {
	_, count, _ := bytes.Cut(message, []byte(",i="))
	if n, err := strconv.Atoi(string(count)); err != nil || n < minIterations || n > maxIterations {
		return fmt.Errorf("%w: the server's SCRAM iteration count is not from %d to %d; "+
			"set the role's password again, with the default of scram_iterations",
			ErrAuthMethod, minIterations, maxIterations)
	}
	return nil
}

package relay

import (
	"bytes"
	"encoding/binary"
	"io"
)

const (
	// longestStartup is PostgreSQL's own limit, longestAnswer more than a server
	// says before it lets a client in.
	longestStartup, longestAnswer = 10000, 8192

	cancelRequest = 80877102
	sslRequest    = 80877103
	gssRequest    = 80877104
	protocol3     = 3 << 16 // and above
	handshake     = 0x16    // what TLS begins with

	// cannotConnectNow is the SQLSTATE that clients may try again after;
	// notAllowed is also that of a client that no line of pg_hba.conf lets in.
	cannotConnectNow, notAllowed = "57P03", "28000"
	// tooManyConnections is that of a server that has none left.
	tooManyConnections = "53300"

	// clearText is the request for a password without encryption.
	clearText = 3
)

// A kind is what the first bytes of a client are.
type kind int

const (
	unknownPacket     kind = iota // nothing that waiting is for; passed on as it comes
	plainStartup                  // a start-up packet
	encryptionRequest             // the request to negotiate encryption
	directTLS                     // encryption that begins without a request
)

// packetKind returns what the bytes are that readPacket has read. A request to cancel a
// query has no kind of its own: it must not be sent twice.
func packetKind(b []byte) kind {
	switch code := packetCode(b); {
	case code == sslRequest || code == gssRequest:
		return encryptionRequest
	case code != cancelRequest && code >= protocol3:
		return plainStartup
	case len(b) > 0 && b[0] == handshake:
		return directTLS
	}
	return unknownPacket
}

// packetCode returns the number that says what a start-up packet is, 0 for none.
func packetCode(b []byte) uint32 {
	if len(b) < 8 || int(binary.BigEndian.Uint32(b)) != len(b) {
		return 0
	}
	return binary.BigEndian.Uint32(b[4:])
}

// readPacket reads one packet of a client's start-up and no byte beyond it. Of
// a client that doesn't speak the protocol it returns the first bytes.
func readPacket(r io.Reader) ([]byte, error) {
	b := make([]byte, 8)
	n, err := io.ReadAtLeast(r, b, 1)
	if err != nil || b[0] != 0 { // a length below longestStartup begins with 0
		return b[:n], err
	}
	more, err := io.ReadFull(r, b[n:])
	if err != nil {
		return b[:n+more], err
	}
	length := int(binary.BigEndian.Uint32(b))
	if length < len(b) || length > longestStartup {
		return b, nil
	}
	b = append(b, make([]byte, length-len(b))...)
	n, err = io.ReadFull(r, b[8:])
	return b[:8+n], err
}

// startupPacket returns the start-up packet of a user.
func startupPacket(user, database string) []byte {
	body := binary.BigEndian.AppendUint32(nil, protocol3)
	body = append(body, "user\x00"+user+"\x00database\x00"+database+"\x00\x00"...)
	return append(binary.BigEndian.AppendUint32(nil, uint32(4+len(body))), body...)
}

// readAnswer reads until classifyAnswer can tell what the server's first answer is.
func readAnswer(r io.Reader) ([]byte, error) {
	b := make([]byte, 0, 512)
	for {
		if len(b) == cap(b) {
			b = append(b, 0)[:len(b)]
		}
		n, err := r.Read(b[len(b):cap(b)])
		b = b[:len(b)+n]
		if v, _ := classifyAnswer(b); err != nil || v != unclear || len(b) > longestAnswer {
			return b, err
		}
	}
}

// A verdict is what the first answer of a server means.
type verdict int

const (
	unclear     verdict = iota // there must be more to it
	answered                   // it deals with the client
	unavailable                // it doesn't accept connections at present
	noHBALine                  // pg_hba.conf has no line for the client
	full                       // it has no connection left
)

// classifyAnswer returns what an answer is, and its text if it is a refusal.
func classifyAnswer(b []byte) (v verdict, says string) {
	for len(b) > 0 {
		if b[0] != 'E' && b[0] != 'v' { // v: what it doesn't know of the protocol
			return answered, ""
		}
		if len(b) < 5 {
			return unclear, ""
		}
		length := binary.BigEndian.Uint32(b[1:])
		if length < 4 || length > longestAnswer {
			return answered, "" // not this protocol
		}
		if uint32(len(b)) < 1+length {
			return unclear, ""
		}
		message := b[5 : 1+length]
		if b[0] == 'E' {
			return classifyError(message)
		}
		b = b[1+length:]
	}
	return unclear, ""
}

// isRejectedByHBA reports whether the answer that begins with b asks for a password in
// clear text. That is how the keeper tells a probe that no users are admitted at
// present (conf.Prober).
func isRejectedByHBA(r io.Reader, b []byte) bool {
	request := make([]byte, 9)
	n := copy(request, b)
	if n == 0 || b[0] != 'R' {
		return false
	}
	_, err := io.ReadFull(r, request[n:])
	return err == nil && binary.BigEndian.Uint32(request[5:]) == clearText
}

// classifyError reads the fields of an ErrorResponse, each of which is a letter and a
// string.
func classifyError(b []byte) (v verdict, says string) {
	v = answered
	for len(b) > 0 && b[0] != 0 {
		value, rest, ok := bytes.Cut(b[1:], []byte{0})
		if !ok {
			return answered, ""
		}
		switch field := b[0]; {
		case field == 'C' && string(value) == cannotConnectNow:
			v = unavailable
		case field == 'C' && string(value) == notAllowed:
			v = noHBALine
		case field == 'C' && string(value) == tooManyConnections:
			v = full
		case field == 'M':
			says = string(value)
		}
		b = rest
	}
	return v, says
}

// fatalError returns an ErrorResponse after which the server closes the connection.
func fatalError(sqlstate, message string) []byte {
	body := "SFATAL\x00VFATAL\x00C" + sqlstate + "\x00M" + message + "\x00\x00"
	b := append([]byte{'E'}, binary.BigEndian.AppendUint32(nil, uint32(4+len(body)))...)
	return append(b, body...)
}

// Package pgwire implements the startup phase of PostgreSQL's protocol, which is the only part that the proxy and the
// probes need. The input is untrusted, so every parser has a fuzz test.
//
// VerifyIdentity checks without credentials that a server holds a given DB (protocol.md P12).
//
// Connector adds libpq's require_auth to lib/pq, which answers any authentication request and accepts a server that
// makes none. A guard below the driver checks the server's messages before the driver sees them. The guard must sit
// above TLS, so this package also negotiates TLS.
package pgwire

import (
	"bytes"
	"encoding/binary"
	"io"
)

const (
	// maxStartupSize is PostgreSQL's own limit (MAX_STARTUP_PACKET_LENGTH in pqcomm.h).
	maxStartupSize = 10000
	// maxResponseSize is more than a server sends before it authenticates a client.
	maxResponseSize = 8192
)

// The request codes of a client's first packet ("Message Formats" in PostgreSQL's manual).
const (
	cancelRequest = 80877102
	sslRequest    = 80877103
	gssRequest    = 80877104
	protocol3     = 3 << 16 // a startup packet; later versions have higher codes
)

// The requests for encryption. The postmaster forks a backend, which replies with one byte before it checks the
// server's state, the client's identity or the connection limit (ProcessStartupPacket in backend_startup.c).
const (
	SSLRequest    = "\x00\x00\x00\x08\x04\xd2\x16\x2f"
	GSSENCRequest = "\x00\x00\x00\x08\x04\xd2\x16\x30"
)

// SQLSTATE codes.
const (
	CannotConnectNow     = "57P03"
	InvalidAuthorization = "28000" // also if pg_hba.conf has no matching line
	TooManyConnections   = "53300"
)

const (
	tlsHandshakeRecord    = 0x16 // the first byte of a TLS connection
	authCleartextPassword = 3    // the code of AuthenticationCleartextPassword
)

// PacketType classifies the first bytes from a client.
type PacketType int

// The packet types.
const (
	UnknownPacket     PacketType = iota // forwarded as it is, and never held or repeated
	PlainStartup                        // StartupMessage
	EncryptionRequest                   // SSLRequest or GSSENCRequest
	DirectTLS                           // a TLS handshake without SSLRequest
)

// ClassifyPacket classifies the result of ReadPacket. A cancel request is an UnknownPacket,
// because it must not be sent twice.
func ClassifyPacket(b []byte) PacketType {
	switch code := requestCode(b); {
	case code == sslRequest || code == gssRequest:
		return EncryptionRequest
	case code != cancelRequest && code >= protocol3:
		return PlainStartup
	case len(b) > 0 && b[0] == tlsHandshakeRecord:
		return DirectTLS
	}
	return UnknownPacket
}

// IsCancelRequest reports whether the result of ReadPacket is a CancelRequest.
func IsCancelRequest(b []byte) bool { return requestCode(b) == cancelRequest }

// IsTerminate reports whether b is exactly a Terminate message, after which a server closes the connection.
func IsTerminate(b []byte) bool { return string(b) == "X\x00\x00\x00\x04" }

// requestCode returns the request code of a complete packet, and otherwise 0.
func requestCode(b []byte) uint32 {
	if len(b) < 8 || int(binary.BigEndian.Uint32(b)) != len(b) {
		return 0
	}
	return binary.BigEndian.Uint32(b[4:])
}

// ReadPacket reads one packet of the startup phase, and no byte beyond it. If the client doesn't
// speak the protocol, it returns the first few bytes.
func ReadPacket(r io.Reader) ([]byte, error) {
	b := make([]byte, 8)
	n, err := io.ReadAtLeast(r, b, 1)
	if err != nil || b[0] != 0 { // a valid length begins with a zero byte
		return b[:n], err
	}
	more, err := io.ReadFull(r, b[n:])
	if err != nil {
		return b[:n+more], err
	}

	length := int(binary.BigEndian.Uint32(b))
	if length < len(b) || length > maxStartupSize {
		return b, nil
	}
	b = append(b, make([]byte, length-len(b))...)
	n, err = io.ReadFull(r, b[8:])
	return b[:8+n], err
}

// StartupPacket encodes a StartupMessage.
func StartupPacket(user, database string) []byte {
	body := binary.BigEndian.AppendUint32(nil, protocol3)
	body = append(body, "user\x00"+user+"\x00database\x00"+database+"\x00\x00"...)
	return append(binary.BigEndian.AppendUint32(nil, uint32(4+len(body))), body...)
}

// ResponseType classifies a server's first response.
type ResponseType int

// The response types.
const (
	ResponseIncomplete     ResponseType = iota // more bytes are needed
	ResponseRegular                            // anything but the errors below
	ResponseUnavailable                        // CannotConnectNow
	ResponseRejected                           // InvalidAuthorization
	ResponseTooManyClients                     // TooManyConnections
)

// ReadResponse reads until ClassifyResponse can classify the server's first response.
func ReadResponse(r io.Reader) ([]byte, error) {
	b := make([]byte, 0, 512)
	for {
		if len(b) == cap(b) {
			b = append(b, 0)[:len(b)]
		}
		n, err := r.Read(b[len(b):cap(b)])
		b = b[:len(b)+n]
		if response, _ := ClassifyResponse(b); err != nil || response != ResponseIncomplete || len(b) > maxResponseSize {
			return b, err
		}
	}
}

// ClassifyResponse classifies a server's first response, and returns its message if it is an error.
func ClassifyResponse(b []byte) (response ResponseType, message string) {
	for len(b) > 0 {
		if b[0] != 'E' && b[0] != 'v' { // ErrorResponse, NegotiateProtocolVersion
			return ResponseRegular, ""
		}
		if len(b) < 5 {
			return ResponseIncomplete, ""
		}
		length := binary.BigEndian.Uint32(b[1:])
		if length < 4 || length > maxResponseSize {
			return ResponseRegular, "" // not protocol 3
		}
		if uint32(len(b)) < 1+length {
			return ResponseIncomplete, ""
		}

		if b[0] == 'E' {
			return classifyError(b[5 : 1+length])
		}
		b = b[1+length:]
	}
	return ResponseIncomplete, ""
}

// classifyError parses the fields of an ErrorResponse. Each is a type byte and a C string ("Error and Notice Message
// Fields" in PostgreSQL's manual).
func classifyError(b []byte) (response ResponseType, message string) {
	response = ResponseRegular
	for len(b) > 0 && b[0] != 0 {
		value, rest, ok := bytes.Cut(b[1:], []byte{0})
		if !ok {
			return ResponseRegular, ""
		}
		switch field := b[0]; {
		case field == 'C' && string(value) == CannotConnectNow:
			response = ResponseUnavailable
		case field == 'C' && string(value) == InvalidAuthorization:
			response = ResponseRejected
		case field == 'C' && string(value) == TooManyConnections:
			response = ResponseTooManyClients
		case field == 'M':
			message = string(value)
		}
		b = rest
	}
	return response, message
}

// RequestsCleartextPassword reports whether the response that begins with b is
// AuthenticationCleartextPassword. It reads the rest of that message from r.
func RequestsCleartextPassword(r io.Reader, b []byte) bool {
	request := make([]byte, 9)
	n := copy(request, b)
	if n == 0 || b[0] != 'R' {
		return false
	}
	_, err := io.ReadFull(r, request[n:])
	return err == nil && binary.BigEndian.Uint32(request[5:]) == authCleartextPassword
}

// FatalError encodes an ErrorResponse of severity FATAL.
func FatalError(sqlstate, message string) []byte {
	body := "SFATAL\x00VFATAL\x00C" + sqlstate + "\x00M" + message + "\x00\x00"
	b := binary.BigEndian.AppendUint32([]byte{'E'}, uint32(4+len(body)))
	return append(b, body...)
}
